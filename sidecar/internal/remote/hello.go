package remote

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// helloTimeout limits the wait for the first frame of a connection.
const helloTimeout = 5 * time.Second

// greetingPadding is the data of a hello and of its response. It exceeds a jumbo frame, so that a client does not
// settle on a link that drops only full packets.
const greetingPadding = 16 << 10

var errRefused = errors.New("refused")

// ErrUnlisted means that the Volume object does not list a pod as a client.
var ErrUnlisted = errors.New("the Volume does not list the pod in status.clients")

// refusalUnlisted is the frame ID of a refusal with ErrUnlisted.
const refusalUnlisted = 1

// Hello is a connection on which a client has named a volume.
type Hello struct {
	Volume string // name of the Volume object
	Pod    string // UID of the client's pod, as the client states it
	// Unreachable has the addresses at which the client gets neither a welcome nor a refusal.
	Unreachable []string

	f     *framer
	token uint64 // not 0 for a control connection
}

// ReadHello reads the first frame of an accepted connection.
func ReadHello(conn Conn) (*Hello, error) {
	defer time.AfterFunc(helloTimeout, func() { _ = conn.Close() }).Stop()
	h := &Hello{f: newFramer(conn)}
	fr, err := h.f.nextWhole()
	if err != nil {
		return nil, err
	} else if fr.kind == kindControl && fr.id != 0 {
		h.token = fr.id
	} else if fr.kind != kindHello {
		return nil, fmt.Errorf("%w: the first frame has kind %d", ErrMalformed, fr.kind)
	}
	d := &decoder{b: fr.head}
	h.Volume, h.Pod = d.string(), d.string()
	for len(d.b) > 0 && d.err == nil {
		h.Unreachable = append(h.Unreachable, d.string())
	}
	return h, d.err
}

// Refuse sends the client the reason why it is not served. The client retries, except after ErrUnlisted.
func (h *Hello) Refuse(why error) {
	id := uint64(0)
	if errors.Is(why, ErrUnlisted) {
		id = refusalUnlisted
	}
	head := func(b []byte) []byte { return append(b, why.Error()...) }
	_ = h.f.send(kindRefusal, id, head, make([]byte, greetingPadding)) // the client may be gone
}

// greet sends the hello on a new connection, and waits for the welcome.
func greet(ctx context.Context, conn Conn, volume, pod string, unreachable ...string) (*framer, error) {
	return greetAs(ctx, conn, kindHello, 0, append([]string{volume, pod}, unreachable...)...)
}

func greetAs(ctx context.Context, conn Conn, hello kind, id uint64, names ...string) (*framer, error) {
	stop, f := context.AfterFunc(ctx, func() { _ = conn.Close() }), newFramer(conn)
	err := f.send(hello, id, func(b []byte) []byte {
		for _, s := range names {
			b = appendString(b, s)
		}
		return b
	}, make([]byte, greetingPadding))
	var fr frame
	if err == nil {
		fr, err = f.nextWhole()
	}
	switch {
	case !stop():
		err = ctx.Err()
	case err != nil:
	case fr.kind == kindWelcome:
		return f, nil
	case fr.kind == kindRefusal && fr.id == refusalUnlisted:
		err = ErrUnlisted
	default:
		err = fmt.Errorf("%w: %.200q", errRefused, fr.head)
	}
	_ = conn.Close()
	return nil, err
}
