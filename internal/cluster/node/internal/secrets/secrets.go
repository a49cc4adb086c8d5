// Package secrets receives the keys and credentials that the controller delivers to a node, and sends the
// node's requests. Package delivery has the protocol.
package secrets

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/atomicfile"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/volume"
)

// API reads and writes ConfigMaps.
type API interface {
	WatchConfigMaps(ctx context.Context, namespace, label string, w kube.Watcher[corev1.ConfigMap]) error
	PutConfigMap(ctx context.Context, m *corev1.ConfigMap) error
}

// Config configures an Inbox. All fields but Service are required.
type Config struct {
	Node      string
	Namespace string // the namespace in which Remora is installed
	KeyFile   string // holds the node's private key; it is created if needed
	CacheDir  string // a directory in memory that outlives the process
	API       API
	Service   *volumekey.Service
}

const (
	// responseTimeout is how long a call waits for the controller.
	responseTimeout = 5 * time.Second
	// requestLifetime is how long a failed request stays published after its last use. An offered share must
	// still be there when another node offers its own.
	requestLifetime = 3 * time.Minute
)

// ErrNotDelivered means that the controller has not delivered an item, or not responded, in time.
var ErrNotDelivered = errors.New("the controller has not delivered it yet")

// Inbox holds a node's delivery. It is safe for concurrent use.
type Inbox struct {
	cfg Config
	key recoverykey.Private
	// Requested is signaled when Publish has something to do.
	Requested chan struct{}

	mu        sync.Mutex
	delivered delivery.Delivery
	changed   chan struct{} // closed and replaced with delivered
	requests  map[delivery.Item]*request
	published map[string]string // the data of the ConfigMap; nil if that may be missing
}

type request struct {
	delivery.Request
	offer     delivery.Data
	recipient string // the controller's key for which Offer is encrypted
	used      time.Time
}

// Open returns an Inbox with the delivery that a previous plugin process had. It sends no request.
func Open(cfg Config) (*Inbox, error) {
	in := &Inbox{cfg: cfg, Requested: make(chan struct{}, 1), changed: make(chan struct{}), requests: map[delivery.Item]*request{}}
	file, err := os.ReadFile(cfg.KeyFile)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	if in.key, err = recoverykey.ParsePrivate(file); err != nil { // the controller delivers everything again
		if _, file, err = recoverykey.Generate(); err == nil {
			in.key, err = recoverykey.ParsePrivate(file)
		}
		if err = errors.Join(err, os.MkdirAll(filepath.Dir(cfg.KeyFile), 0o700), atomicfile.Write(cfg.KeyFile, file, 0o600)); err != nil {
			return nil, fmt.Errorf("create the node's key: %w", err)
		}
	}
	var cached corev1.ConfigMap
	if text, err := os.ReadFile(in.cacheFile()); err == nil && cached.Unmarshal(text) == nil {
		in.receive(&cached)
	}
	return in, nil
}

// cacheFile returns the path of the delivery's copy. Namespaces cannot begin with an underscore, so it does
// not collide with cached keys.
func (in *Inbox) cacheFile() string { return filepath.Join(in.cfg.CacheDir, "_delivery") }

// Watch follows the node's delivery until the watch ends.
func (in *Inbox) Watch(ctx context.Context) error {
	update := func(m *corev1.ConfigMap, removed bool) error {
		if m.Name != delivery.Name(in.cfg.Node) {
			return nil
		} else if removed {
			in.republish()
			return nil
		}
		in.receive(m)
		text, _ := m.Marshal()                        // plain data, so encoding cannot fail
		_ = os.WriteFile(in.cacheFile(), text, 0o600) // without it, the next process merely depends on the API server
		return nil
	}
	return in.cfg.API.WatchConfigMaps(ctx, in.cfg.Namespace, volume.NodeLabel(in.cfg.Node), kube.Watcher[corev1.ConfigMap]{
		Changed: update,
		Listed: func(all []corev1.ConfigMap) error {
			in.republish() // etcd may have been restored
			for i := range all {
				_ = update(&all[i], false) // never fails
			}
			return nil
		}})
}

func (in *Inbox) receive(m *corev1.ConfigMap) {
	d := delivery.Parse[delivery.Delivery](m)
	if d.Recipient != in.key.Public().String() {
		d.Entries = nil
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if d.Controller != in.delivered.Controller {
		in.signal()
	}
	close(in.changed)
	in.delivered, in.changed = d, make(chan struct{})
}

func (in *Inbox) republish() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.published = nil
	in.signal()
}

func (in *Inbox) signal() {
	select {
	case in.Requested <- struct{}{}:
	default:
	}
}

// Publish writes the node's public key and requests, if they have changed. Calls must not overlap.
func (in *Inbox) Publish(ctx context.Context) error {
	in.mu.Lock()
	all := delivery.Requests{Recipient: in.key.Public().String(), Items: map[delivery.Item]delivery.Request{}}
	maps.DeleteFunc(in.requests, func(_ delivery.Item, r *request) bool { return time.Since(r.used) > requestLifetime })
	for item, r := range in.requests {
		if r.offer == nil || in.encrypt(item, r) == nil { // an offer waits for the controller's key
			all.Items[item] = r.Request
		}
	}
	m := all.ConfigMap(in.cfg.Namespace, in.cfg.Node)
	current := maps.Equal(m.Data, in.published)
	in.published = m.Data
	in.mu.Unlock()
	if current {
		return nil
	}
	err := in.cfg.API.PutConfigMap(ctx, m)
	if err != nil {
		in.mu.Lock()
		defer in.mu.Unlock()
		in.published = nil
	}
	return err
}

// encrypt encrypts an offer for the controller's current key. mu must be held.
func (in *Inbox) encrypt(item delivery.Item, r *request) error {
	controller, err := recoverykey.ParsePublic(in.delivered.Controller)
	if err == nil && r.recipient != in.delivered.Controller {
		if r.Offer, err = delivery.Encrypt(controller, in.cfg.Node, item, r.offer); err == nil {
			r.recipient = in.delivered.Controller
		}
	}
	return err
}

// await waits until an item has an entry that is final. After the timeout, it returns any entry that it has.
func (in *Inbox) await(ctx context.Context, item delivery.Item, id string, final func(delivery.Entry) bool) (delivery.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	for {
		in.mu.Lock()
		e, found := in.delivered.Entries[item]
		changed := in.changed
		in.mu.Unlock()
		if found = found && (id == "" || e.Request == id); found && (ctx.Err() != nil || final(e)) {
			return e, nil
		} else if ctx.Err() != nil {
			return e, ErrNotDelivered
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// entry returns the entry of an item, without waiting.
func (in *Inbox) entry(item delivery.Item) (e delivery.Entry, found bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	e, found = in.delivered.Entries[item]
	return e, found
}

// ask publishes a request, and waits for the response. The request is withdrawn once it has succeeded.
func (in *Inbox) ask(ctx context.Context, item delivery.Item, want delivery.Request, offer delivery.Data) (delivery.Entry, error) {
	in.mu.Lock()
	r := in.requests[item]
	// Any new key will do, so a repeated offer of one does not replace the first.
	if r == nil || r.Volume != want.Volume || r.KeyID != want.KeyID || want.KeyID != "" && !maps.EqualFunc(r.offer, offer, bytes.Equal) {
		want.ID = rand.Text()
		r = &request{Request: want, offer: offer}
		in.requests[item] = r
		in.signal()
	}
	r.used = time.Now()
	in.mu.Unlock()
	e, err := in.await(ctx, item, r.ID, func(e delivery.Entry) bool { return e.Outcome != delivery.NotGranted })
	if err == nil && e.Succeeded() {
		in.mu.Lock()
		defer in.mu.Unlock()
		r.used = time.Now().Add(responseTimeout - requestLifetime) // concurrent calls must still see the response
	}
	return e, err
}

// open returns the data of an entry, or its outcome as an error.
func (in *Inbox) open(item delivery.Item, e delivery.Entry) (delivery.Data, error) {
	switch e.Outcome {
	case delivery.Present, delivery.Stored:
		if e.Data == nil {
			return nil, nil
		}
		return delivery.Decrypt(in.key, in.cfg.Node, item, e.Data)
	case delivery.Missing:
		return nil, fmt.Errorf("its Secret: %w", kube.ErrNotFound)
	case delivery.ServiceFailure:
		return nil, fmt.Errorf("%w%s", volumekey.ErrService, strings.TrimPrefix(e.Message, volumekey.ErrService.Error()))
	default:
		return nil, errors.New(e.Message)
	}
}

// Credentials returns the variables in the Secret of a bucket, or nil if the Secret is missing or empty. It
// returns ErrNotDelivered if the node has no volume that uses the bucket.
func (in *Inbox) Credentials(ctx context.Context, secret string) (map[string][]byte, error) {
	item := delivery.Credentials.Of(in.cfg.Namespace, secret)
	e, err := in.await(ctx, item, "", func(delivery.Entry) bool { return true })
	if err != nil || e.Outcome == delivery.Missing {
		return nil, err
	}
	return in.open(item, e)
}

// IsController reports whether a client certificate, whose key the client has proven to hold, is the controller's.
func (in *Inbox) IsController(c *x509.Certificate) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return ed25519.PublicKey(in.delivered.Certificate).Equal(c.PublicKey)
}
