package remote

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// These are the shortest and the longest interval between two attempts to reach the same replica.
const (
	firstRedial = 50 * time.Millisecond
	lastRedial  = time.Second
)

// promptDial is the longest handshake after which a client reports the replicas that it cannot reach. A
// slower one shows that this keeper would be no better owner, usually because the client lacks CPU time.
const promptDial = dialTimeout / 3

// listingTimeout is how long a sole client retries while the owner's copy of the Volume does not list it.
const listingTimeout = 30 * time.Second

// dialed is the outcome of one attempt to reach a replica.
type dialed struct {
	address string
	f       *framer
	err     error
}

// findOwner dials the volume's replicas until one welcomes the client. Each is dialed independently, so
// that a node that does not respond delays no other. The attempts also make the replicas elect an owner.
func (c *Client) findOwner(isNew bool) (*link, error) {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	results, dialing, failures := make(chan dialed), map[string]bool{}, map[string]error{}
	began, next := time.Now(), time.NewTimer(0)
	defer next.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-next.C:
			next.Reset(min(firstRedial+time.Since(began)/20, lastRedial))
			addresses := c.cfg.Addresses()
			maps.DeleteFunc(failures, func(address string, _ error) bool { return !slices.Contains(addresses, address) })
			c.noteUnreachable(failures)
			for _, address := range addresses {
				if !dialing[address] {
					dialing[address] = true
					c.running.Go(func() { c.dial(ctx, address, results) })
				}
			}
			if time.Since(began) >= lastRedial { // until then, the error of the last connection says more
				c.noteFailure(noOwner(addresses, failures))
			}
		case r := <-results:
			if r.err == nil {
				return newLink(c.ctx, r.address, r.f, c.unusedOf, c.silence.at(r.address)), nil
			} else if errors.Is(r.err, ErrUnlisted) && !isNew && (!c.cfg.Sole || time.Since(began) > listingTimeout) {
				return nil, fmt.Errorf("%w: %w", ErrFenced, r.err)
			}
			dialing[r.address], failures[r.address] = false, r.err
		}
	}
}

func (c *Client) noteUnreachable(failures map[string]error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unreachable = slices.DeleteFunc(slices.Sorted(maps.Keys(failures)), func(address string) bool {
		return errors.Is(failures[address], errRefused) || errors.Is(failures[address], ErrUnlisted)
	})
	if c.lostAt.IsZero() && len(c.unreachable) > 0 {
		c.lostAt = time.Now()
	}
}

// Disconnected returns how long the Client has had no owner, and the addresses that it cannot reach. The time
// for which a new mount has merely been refused does not count.
func (c *Client) Disconnected() (d time.Duration, unreachable []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lostAt.IsZero() || c.ctx.Err() != nil {
		return 0, nil
	}
	return time.Since(c.lostAt), c.unreachable
}

// dial completes its handshake even after ctx has ended, because the peer would count and log a failure.
// It then sends no hello, which would close the connection that is in use.
func (c *Client) dial(ctx context.Context, address string, results chan<- dialed) {
	limited, cancel := context.WithTimeout(c.ctx, dialTimeout)
	defer cancel()
	r, began := dialed{address: address}, time.Now()
	conn, err := c.cfg.Dial(limited, address)
	if r.err = err; err == nil && ctx.Err() != nil {
		_ = conn.Close()
		return
	} else if err == nil {
		defer context.AfterFunc(ctx, cancel)()
		_, unreachable := c.Disconnected()
		if time.Since(began) > promptDial {
			unreachable = nil
		}
		r.f, r.err = greet(limited, conn, c.cfg.Volume, c.cfg.Pod, unreachable...)
	}
	select {
	case results <- r:
	case <-ctx.Done():
		if r.err == nil {
			_ = conn.Close()
		}
	}
}

// noOwner describes why no replica has welcomed the client yet.
func noOwner(addresses []string, failures map[string]error) error {
	if len(addresses) == 0 {
		return errors.New("the volume has no replica with a known address yet")
	}
	err := errors.New("cannot reach the owner of the volume")
	for _, address := range slices.Sorted(maps.Keys(failures)) {
		err = fmt.Errorf("%w; %s: %w", err, address, failures[address])
	}
	return err
}
