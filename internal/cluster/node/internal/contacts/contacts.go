// Package contacts is a node's copy of the cluster's address book. A contact is a ConfigMap with one
// node's addresses and CA certificate. The package watches all contacts, publishes the node's own, and
// saves those of the node's peers to disk.
package contacts

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"os"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// API reads and writes ConfigMaps.
type API interface {
	WatchConfigMaps(ctx context.Context, namespace, label string, w kube.Watcher[corev1.ConfigMap]) error
	PutConfigMap(ctx context.Context, m *corev1.ConfigMap) error
}

// Config configures a Book. All fields are required.
type Config struct {
	Node      string
	Namespace string // the namespace in which Remora is installed
	Pod       string // name of the plugin's pod
	Address   string // HOST:PORT at which the controller fetches the report
	File      string // where Save writes
	CA        *identity.CA
	API       API
	Peers     func() []string // returns the nodes that share a volume with this node
	Changed   func()          // called when the contact of this node or of a peer has changed
	Logger    *slog.Logger
}

// Book holds the contacts. It is safe for concurrent use.
type Book struct {
	cfg   Config
	saved map[string]health.Contact // used only by Save

	mu         sync.Mutex
	contacts   map[string]health.Contact // replaced, never modified
	keeper     string                    // address of this node's keeper
	keeperSeen time.Time
	blocked    string // see health.Contact
	stranded   string // likewise
	proofs     string // likewise
}

// Open returns a Book with the contacts that a previous plugin process saved.
func Open(cfg Config) *Book {
	b := &Book{cfg: cfg}
	err := ledger.ReadFile(cfg.File, &b.contacts)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		cfg.Logger.Warn("cannot read the saved peer addresses; waiting for the API server", "err", err)
	}
	b.keeper = b.contacts[cfg.Node].Keeper
	return b
}

// All returns the contacts by node. The caller must not modify the map.
func (b *Book) All() map[string]health.Contact {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.contacts
}

// SetKeeper records that this node's keeper is running, and listens at address.
func (b *Book) SetKeeper(address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.keeper, b.keeperSeen = address, time.Now()
}

// SetBlocked sets the reports that Publish adds to the contact, and reports whether they have changed.
func (b *Book) SetBlocked(all []health.Blocked) (changed bool) { return setList(b, &b.blocked, all) }

// SetStranded is like SetBlocked, for the node's stranded volumes.
func (b *Book) SetStranded(all []volume.Stranded) (changed bool) { return setList(b, &b.stranded, all) }

// SetProofs is like SetBlocked, for the grants that the node must prove.
func (b *Book) SetProofs(all []volume.GrantProof) (changed bool) { return setList(b, &b.proofs, all) }

func setList[T health.Blocked | volume.Stranded | volume.GrantProof](b *Book, field *string, all []T) (changed bool) {
	var text []byte
	if len(all) > 0 {
		text, _ = json.Marshal(all) // cannot fail for strings and numbers
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	changed, *field = *field != string(text), string(text)
	return changed
}

// Stranded returns the stranded volumes of all nodes.
func (b *Book) Stranded() (all []volume.Stranded) {
	b.mu.Lock()
	defer b.mu.Unlock()
	all = health.Contact{Stranded: b.stranded}.StrandedVolumes()
	for node, c := range b.contacts {
		if node != b.cfg.Node && c.Stranded != "" {
			all = append(all, c.StrandedVolumes()...)
		}
	}
	return all
}

// Keeper returns the last known address of this node's keeper, and whether SetKeeper was called recently.
func (b *Book) Keeper() (address string, running bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.keeper, time.Since(b.keeperSeen) < health.Expiry
}

// Watch keeps the Book in sync with the nodes' contact ConfigMaps, until the watch ends.
func (b *Book) Watch(ctx context.Context) error {
	all := map[string]health.Contact{}
	read := func(m *corev1.ConfigMap, removed bool) {
		c := health.ParseContact(m.Name, m.Data)
		delete(all, c.Node)
		if _, err := identity.ParseRoots(c.Authority, c.Node); err != nil {
			b.cfg.Logger.Error("ignoring a node contact ConfigMap with an invalid CA certificate", "err", err)
		} else if !removed {
			all[c.Node] = c
		}
	}
	return b.cfg.API.WatchConfigMaps(ctx, b.cfg.Namespace, health.LabelContact, kube.Watcher[corev1.ConfigMap]{
		Listed: func(listed []corev1.ConfigMap) error {
			for i := range listed {
				read(&listed[i], false)
			}
			b.replace(maps.Clone(all))
			return nil
		},
		Changed: func(m *corev1.ConfigMap, removed bool) error {
			read(m, removed)
			b.replace(maps.Clone(all))
			return nil
		},
	})
}

// replace replaces the contacts. A change to a node that shares no volume with this one causes
// no further work.
func (b *Book) replace(all map[string]health.Contact) {
	before := b.ofPeers()
	b.mu.Lock()
	b.contacts = all
	b.mu.Unlock()
	if !maps.Equal(before, b.ofPeers()) {
		b.cfg.Changed()
	}
}

// ofPeers returns the contacts of this node and of the nodes that share a volume with it.
func (b *Book) ofPeers() map[string]health.Contact {
	nodes := append(b.cfg.Peers(), b.cfg.Node)
	b.mu.Lock()
	defer b.mu.Unlock()
	peers := map[string]health.Contact{}
	for _, node := range nodes {
		if c, known := b.contacts[node]; known {
			c.Blocked, c.Stranded, c.Proofs = "", "", "" // they do not concern the node's replicas
			peers[node] = c
		}
	}
	return peers
}

// Save stores the contacts that the plugin needs if it restarts during an API server outage. Calls
// must not overlap.
func (b *Book) Save(context.Context) error {
	peers := b.ofPeers()
	if maps.Equal(peers, b.saved) {
		return nil
	}
	err := ledger.WriteFile(b.cfg.File, peers)
	if err == nil {
		b.saved = peers
	}
	return err
}

// Publish writes this node's contact ConfigMap if it is missing or out of date.
func (b *Book) Publish(ctx context.Context) error {
	own := health.Contact{Node: b.cfg.Node, Authority: b.cfg.CA.Roots(), Plugin: b.cfg.Address, Pod: b.cfg.Pod}
	b.mu.Lock()
	own.Keeper, own.Blocked, own.Stranded, own.Proofs = b.keeper, b.blocked, b.stranded, b.proofs
	written := b.contacts[b.cfg.Node] == own
	b.mu.Unlock()
	if written {
		return nil
	}
	return b.cfg.API.PutConfigMap(ctx, &corev1.ConfigMap{Data: own.Data(),
		Namespace: b.cfg.Namespace, Name: health.ContactName(own.Node), Labels: map[string]string{health.LabelContact: ""}})
}
