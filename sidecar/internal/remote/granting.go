package remote

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/sidecar/internal/remote/internal/grants"
	"github.com/remora-storage/remora/telemetry"
)

// GrantTotal limits the memory for the grants of all Servers that share it. Its zero value is ready for use.
type GrantTotal = grants.Total

const (
	// maxGrantedPage limits the entries of a listing's page if they carry grants, which must fit into a head.
	maxGrantedPage = 256
	// releaseTime is how long a control connection outlasts its link, so that the client's release is read.
	releaseTime = 200 * time.Millisecond
)

// mayCache reports whether the volume is of a kind whose clients cache. Sole clients and disks need no grants.
func (cfg *ServerConfig) mayCache() bool { return !cfg.Sole && cfg.Device == nil }

// caches reports whether clients get grants and leases now.
func (s *Server) caches() bool { return s.cfg.mayCache() && s.cfg.Caching != nil && s.cfg.Caching() }

func (s *Server) startGrants() {
	s.grants = grants.New(grants.Config{Now: s.now, Total: s.cfg.GrantTotal, Limit: s.cfg.grantLimit,
		Recalled: s.cfg.Metrics.recalls.Inc,
		Expired: func(pod string) {
			s.cfg.Metrics.expiredLeases.Inc()
			s.cfg.Logger.Warn("a client did not acknowledge a recall before its lease expired; disabling its cache",
				"pod", s.podName(pod), "for", grants.Penalty)
		}})
	if !s.cfg.mayCache() {
		return
	}
	for _, cl := range s.cfg.FS.Clients() {
		s.grants.Inherit(cl)
	}
	s.cfg.FS.OnChange(s.grants.Changed)
}

func (s *Server) podName(uid string) string {
	if s.cfg.PodName == nil {
		return uid
	}
	return s.cfg.PodName(uid)
}

// getsGrants reports whether the reply to a call should carry grants.
func (k *call) getsGrants() bool {
	if !k.cacheable() {
		return false
	}
	h := k.c.holder.Load()
	return h != nil && h.Eligible() && k.c.s.caches()
}

// grant adds the grants for what a call has read after the change since.
func (k *call) grant(since grants.Change) {
	r := &k.reply
	if !isLasting(r.Errno) {
		return
	}
	if r.Ino != 0 {
		r.grants = []cachefs.Attr{*r.Attr()}
	} else {
		_ = k.c.s.orphans.introduce(k.caller.Client, func() (newest meta.Ino, _ error) {
			for _, ino := range append(k.listed, k.Ino) {
				if a, err := k.fs.Attr(ino); err == nil { // a later lookup reports the error
					r.grants, newest = append(r.grants, a), max(newest, ino)
				}
			}
			return newest, nil
		})
	}
	r.grants = k.c.holder.Load().Grant(since, r.grants)
}

// revealed returns the newest change that the reply to an executed call could reveal.
func (k *call) revealed() grants.Change {
	if k.reply.Errno == 0 && (k.Op == OpRead || k.Op == OpGetAttr) {
		return k.c.s.grants.NewestOf(k.Ino)
	}
	return k.c.s.grants.Newest()
}

// awaitRecalls returns once no client can use what it has cached before a change. io may be nil.
func (s *Server) awaitRecalls(ctx context.Context, change grants.Change, io *telemetry.IO) error {
	b, blocked := s.grants.Blocker(change)
	if !blocked {
		return nil
	}
	waited := map[string]time.Duration{}
	slowest := b.Pod
	for ; blocked && ctx.Err() == nil; b, blocked = s.grants.Blocker(change) {
		began := s.now()
		select {
		case <-b.Progress:
		case <-time.After(b.Timeout):
		case <-ctx.Done():
		}
		if waited[b.Pod] += s.now() - began; waited[b.Pod] > waited[slowest] {
			slowest = b.Pod
		}
	}
	if io != nil {
		io.WaitedForClient(s.podName(slowest))
	}
	return ctx.Err()
}

// serveControl serves the control connection of a link (lease.go). Its end leaves the link alone.
func (s *Server) serveControl(ctx context.Context, h *Hello, authorize func() error) {
	c, holder := s.openControl(h, authorize)
	if c == nil {
		h.Refuse(errors.New("the control connection belongs to no current connection"))
		return
	}
	defer s.serving.Done()
	ctx, stop := context.WithCancel(ctx)
	defer context.AfterFunc(c.ctx, stop)()
	var tasks sync.WaitGroup
	renewals := make(chan struct{}, 1)
	err := h.f.send(kindWelcome, 0, nil, make([]byte, greetingPadding))
	tasks.Go(func() { s.renewLeases(ctx, holder, renewals) })
	tasks.Go(func() {
		sendRecalls(ctx, holder, h.f)
		holder.Close()
		time.AfterFunc(releaseTime, func() { _ = h.f.conn.Close() })
	})
	for err == nil {
		err = receiveControl(h.f, holder, renewals)
	}
	stop()
	_ = h.f.conn.Close()
	tasks.Wait()
}

// openControl finds the connection that a control connection belongs to, and gives it a new holder. Unless that
// is nil, the caller must call s.serving.Done. A hello that a later one has overtaken is refused.
func (s *Server) openControl(h *Hello, authorize func() error) (*connection, *grants.Holder) {
	if authorize() != nil {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.connections[h.Pod]
	if c == nil || c.holder.Load() == nil || h.token <= c.controlToken || h.token>>32 != c.token>>32 {
		return nil, nil
	}
	holder := c.holder.Load().Reopen()
	if holder == nil {
		return nil, nil
	}
	c.controlToken = h.token
	c.holder.Store(holder)
	s.serving.Add(1)
	return c, holder
}

// receiveControl handles one frame. It waits for nothing else.
func receiveControl(f *framer, holder *grants.Holder, renewals chan<- struct{}) error {
	fr, err := f.nextWhole()
	switch {
	case err != nil:
		return err
	case fr.kind == kindRecalled:
		holder.Acknowledge(fr.id)
	case fr.kind == kindRelease:
		holder.Release()
	case fr.kind == kindRenew && len(renewals) == 0:
		renewals <- struct{}{}
	default:
		return fmt.Errorf("%w: unexpected frame of kind %d", ErrMalformed, fr.kind)
	}
	return nil
}

func (s *Server) renewLeases(ctx context.Context, holder *grants.Holder, renewals <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-renewals:
			holder.Renew(s.caches() && (s.recentlyConfirmed() || s.confirm(ctx) == nil))
		}
	}
}

// sendRecalls sends a holder's outbox until the holder is closed or ctx ends.
func sendRecalls(ctx context.Context, holder *grants.Holder, f *framer) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-holder.Ready():
		}
		out, open := holder.Take()
		if !open {
			return
		}
		// A failed write closes the connection, which ends its reader.
		if len(out.Recalls) > 0 {
			_ = f.queue(kindRecall, out.Count, func(b []byte) []byte { return appendNumbers(b, out.Recalls) }, nil)
		}
		if out.Renewal == grants.Renewed {
			_ = f.queue(kindLease, leaseRenewed, nil, nil)
		} else if out.Renewal == grants.Refused {
			_ = f.queue(kindLease, 0, nil, nil)
		}
		_ = f.flush()
	}
}
