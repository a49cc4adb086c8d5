// Package ledger keeps a record of each Volume that concerns a node, in memory and on the node's
// disk. An epoch numbers one run of a volume's owner, and a grant is a range of epochs that the
// Volume object has reserved for a pod.
//
// The ledger guarantees that:
//
//   - known Volumes can be read without the API server;
//   - a record never moves backward, and an object that etcd rolls back is repaired from its
//     record;
//   - no epoch is issued twice.
//
// The ledger does not decide which process serves a volume, or when data is deleted.
package ledger

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
)

// API reads and writes Volume objects. It returns the errors of package kube.
type API interface {
	Volume(ctx context.Context, namespace, name string) (*v1alpha1.VolumeObject, error)
	UpdateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error)
}

// Config configures a Ledger. All fields are required.
type Config struct {
	Node    string
	Dir     string
	API     API
	Changed func() // called after each change; must not block or call the Ledger
	Logger  *slog.Logger
}

// Record is what the node knows about one volume.
type Record struct {
	Object *v1alpha1.VolumeObject `json:"object"`         // never modified in place
	Disk   string                 `json:"disk,omitempty"` // directory chosen for a replica that a keeper will create
	Grant  Grant                  `json:"grant,omitzero"`
	// Escrow restores the volume's key if its Secrets are lost.
	Escrow volumekey.Escrow `json:"escrow,omitzero"`
	// Unlisted means that Disk is a new directory that no version of the object has named. The volume
	// has no data there, because a replica receives none before it is a member.
	Unlisted bool `json:"unlisted,omitempty"`
	// Gone means that the object no longer exists in the API server. Retired means that, in
	// addition, it was deleted on purpose (Deleted) or another volume has taken its name. A record is
	// also Retired while it remains only for the deletion of an Unlisted directory.
	Gone    bool `json:"gone,omitempty"`
	Retired bool `json:"retired,omitempty"`
	Deleted bool `json:"deleted,omitempty"`
	// Purged means that the deleted volume can no longer be recovered.
	Purged bool `json:"purged,omitempty"`
}

// Ledger holds the records of one node. It is safe for concurrent use.
type Ledger struct {
	cfg       Config
	writeFile func(path string, content any) error

	// updating is held while a record is synced to disk. Readers do not take it, so that the node
	// can still report a hung disk.
	updating sync.Mutex

	mu      sync.Mutex
	records map[key]Record // changed under both mutexes, and read under either
	// unrepaired holds the records whose objects were rolled back to a version that does not grant this node.
	unrepaired map[key]bool
}

type key struct{ namespace, id string }

func keyOf(o *v1alpha1.VolumeObject) key { return key{o.Namespace, o.ID()} }

// Open loads the records from disk. It skips unreadable records, which are rebuilt from the API
// server.
func Open(cfg Config) (*Ledger, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(cfg.Dir, "*.json"))
	l := &Ledger{cfg: cfg, writeFile: WriteFile, records: map[key]Record{}, unrepaired: map[key]bool{}}
	for _, file := range files {
		var r Record
		if err := ReadFile(file, &r); err != nil || r.Object == nil {
			cfg.Logger.Error("skipping an unreadable volume record", "file", file, "err", err)
			continue
		}
		l.records[keyOf(r.Object)] = r
	}
	return l, err
}

// All returns all records, sorted by namespace and name.
func (l *Ledger) All() []Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(maps.Values(l.records), func(a, b Record) int {
		return cmp.Or(cmp.Compare(a.Object.Namespace, b.Object.Namespace), cmp.Compare(a.Object.Name, b.Object.Name),
			cmp.Compare(a.Object.ID(), b.Object.ID()))
	})
}

// Find returns the record of the volume that currently has the given name.
func (l *Ledger) Find(namespace, name string) (Record, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.records {
		if r.Object.Name == name && r.Object.Namespace == namespace && !r.Retired {
			return r, true
		}
	}
	return Record{}, false
}

// Read is like Find, but fetches an unknown volume from the API server. It returns kube.ErrNotFound
// if the volume does not exist or does not concern this node.
func (l *Ledger) Read(ctx context.Context, namespace, name string) (Record, error) {
	if r, known := l.Find(namespace, name); known {
		return r, nil
	}
	err := l.Refresh(ctx, namespace, name)
	r, known := l.Find(namespace, name)
	if err == nil && !known {
		err = fmt.Errorf("volume %s/%s on node %s: %w", namespace, name, l.cfg.Node, kube.ErrNotFound)
	}
	return r, err
}

// UpdateRecord durably applies change to a volume's record. A record left without an Object is
// deleted. If change fails, or a change that must be durable cannot be saved, the record is unchanged.
func (l *Ledger) UpdateRecord(o *v1alpha1.VolumeObject, change func(*Record) error) error {
	l.updating.Lock()
	defer l.updating.Unlock()
	k := keyOf(o)
	r := l.records[k]
	if err := change(&r); err != nil || r == l.records[k] {
		return err
	}
	defer l.cfg.Changed()
	file := filepath.Join(l.cfg.Dir, k.namespace+"."+url.PathEscape(k.id)+".json")
	if r.Object == nil {
		l.mu.Lock()
		delete(l.records, k)
		l.mu.Unlock()
		return os.RemoveAll(file)
	}
	err := l.writeFile(file, r)
	// Only grants and escrows must be durable, and the fact that a directory may hold data. A full disk must not
	// hide other changes from sidecars and keepers.
	if before := l.records[k]; err != nil && r.Grant == before.Grant && r.Escrow == before.Escrow &&
		(r.Unlisted || !before.Unlisted) {
		l.cfg.Logger.Error("cannot save a volume record to disk; keeping it in memory only", "volume", o.Name, "err", err)
		err = nil
	}
	if err == nil {
		l.mu.Lock()
		l.records[k] = r
		l.mu.Unlock()
	}
	return err
}
