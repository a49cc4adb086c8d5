// Package ledger is what a node knows of the Volumes that concern it, in memory and on its disk.
//
// It promises that its answers need no API server; that they never go back, also when etcd does: such an
// object is mended from here; and that no epoch is given twice. It does not decide who serves a volume, nor
// when data goes.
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
	"github.com/remora-storage/remora/cluster/node/kube"
)

// API has the Volume objects. Errors are those of package kube.
type API interface {
	Volume(ctx context.Context, namespace, name string) (*v1alpha1.VolumeObject, error)
	UpdateVolume(ctx context.Context, v *v1alpha1.VolumeObject) (*v1alpha1.VolumeObject, error)
}

// Config of a ledger. All of it is required.
type Config struct {
	Node    string
	Dir     string
	API     API
	Changed func() // must not block, nor call the ledger
	Logger  *slog.Logger
}

// Record is what is known of one volume.
type Record struct {
	Object *v1alpha1.VolumeObject `json:"object"`         // is never changed in place
	Disk   string                 `json:"disk,omitempty"` // chosen for a replica that a keeper is to make
	Grant  Grant                  `json:"grant,omitzero"`
	// Gone: the API server has no such object any more. Retired: and a person wanted that (Deleted), or
	// another volume has its name.
	Gone    bool `json:"gone,omitempty"`
	Retired bool `json:"retired,omitempty"`
	Deleted bool `json:"deleted,omitempty"`
	Purged  bool `json:"purged,omitempty"` // and it cannot be brought back any more
}

// Ledger is safe for concurrent use.
type Ledger struct {
	cfg Config

	mu      sync.Mutex // held over the sync of a record
	records map[key]Record
}

type key struct{ namespace, id string }

func keyOf(o *v1alpha1.VolumeObject) key { return key{o.Namespace, o.ID()} }

// Open reads the records. One that cannot be read is left out: the API server has the rest.
func Open(cfg Config) (*Ledger, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	files, err := filepath.Glob(filepath.Join(cfg.Dir, "*.json"))
	l := &Ledger{cfg: cfg, records: map[key]Record{}}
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

// All returns the records, by namespace and name.
func (l *Ledger) All() []Record {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.SortedFunc(maps.Values(l.records), func(a, b Record) int {
		return cmp.Or(cmp.Compare(a.Object.Namespace, b.Object.Namespace), cmp.Compare(a.Object.Name, b.Object.Name),
			cmp.Compare(a.Object.ID(), b.Object.ID()))
	})
}

// Find returns the record of the volume that has a name now.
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

// Read is Find, and asks the API server for what is not known; kube.ErrNotFound.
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

// Note changes the record of a volume, durably; without an Object it is forgotten. With an error nothing has
// changed.
func (l *Ledger) UpdateRecord(o *v1alpha1.VolumeObject, change func(*Record) error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := keyOf(o)
	r := l.records[k]
	if err := change(&r); err != nil || r == l.records[k] {
		return err
	}
	defer l.cfg.Changed()
	file := filepath.Join(l.cfg.Dir, k.namespace+"."+url.PathEscape(k.id)+".json")
	if r.Object == nil {
		delete(l.records, k)
		return os.RemoveAll(file)
	}
	err := WriteFile(file, r)
	if err != nil && r.Grant == l.records[k].Grant { // a full disk must not keep processes from hearing of changes
		l.cfg.Logger.Error("cannot save a volume record to disk; keeping it in memory only", "volume", o.Name, "err", err)
		err = nil
	}
	if err == nil {
		l.records[k] = r
	}
	return err
}
