// Package inventory maps user-visible names to a tenant's snapshots, so that they can be restored
// when only the bucket is left. The inventory records which volumes have had each name, their keys
// wrapped with recovery keys, and which snapshots form a snapshot group (see FORMAT.md).
package inventory

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/readbudget"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// Inventory lists the volumes and snapshot groups of a tenant in a bucket.
type Inventory struct {
	Version int      `json:"version"`
	Nonce   string   `json:"nonce"`
	Volumes []Volume `json:"volumes"`
	Groups  []Group  `json:"groups"`
}

// Volume is the inventory entry of a volume that has, or may have, snapshots.
type Volume struct {
	Name         string      `json:"name"`
	ID           pack.Volume `json:"id"`
	KeyID        string      `json:"keyID,omitempty"` // empty if the volume is unencrypted
	RecoveryKeys []string    `json:"recoveryKeys,omitempty"`
	Owner        Owner       `json:"owner,omitzero"` // that of the volume's latest group
}

// Owner identifies a namespace among those with the same name. It is zero if it is unknown.
type Owner struct {
	Cluster      string `json:"cluster,omitempty"` // the UID of the namespace kube-system
	NamespaceUID string `json:"namespaceUID,omitempty"`
}

// Group is a set of snapshots of several volumes at one point in time.
type Group struct {
	Name        string    `json:"name"`
	Schedule    string    `json:"schedule,omitempty"`
	Time        time.Time `json:"time"`
	Consistency string    `json:"consistency"`
	Deleting    bool      `json:"deleting,omitempty"`
	Members     []Member  `json:"members"`
	Owner       Owner     `json:"owner,omitzero"`
	Class       string    `json:"class,omitempty"` // the VolumeClass through which the group was stored
}

// The consistency levels of a Group.
const (
	Crash       = "Crash"       // as after a simultaneous power failure of all pods
	Application = "Application" // crash-consistent, and hooks have quiesced the application
)

// Member is one volume's snapshot in a Group.
type Member struct {
	Volume string                 `json:"volume"`
	ID     pack.Volume            `json:"id"`
	Time   time.Time              `json:"time"`
	Number pack.Number            `json:"number"` // 0 until the snapshot is stored
	Bytes  int64                  `json:"bytes"`
	Claim  v1alpha1.SnapshotClaim `json:"claim,omitzero"`
}

// Group returns the group with the given name, or nil.
func (inv *Inventory) Group(name string) *Group {
	if i := slices.IndexFunc(inv.Groups, func(g Group) bool { return g.Name == name }); i >= 0 {
		return &inv.Groups[i]
	}
	return nil
}

// Volume returns the volume with the given ID, or nil.
func (inv *Inventory) Volume(id pack.Volume) *Volume {
	if i := slices.IndexFunc(inv.Volumes, func(v Volume) bool { return v.ID == id }); i >= 0 {
		return &inv.Volumes[i]
	}
	return nil
}

// Client reads and updates the inventory of a tenant. It is safe for concurrent use.
type Client struct {
	Bucket *bucket.Bucket
	Tenant string
	// Key returns the key of an encrypted volume. wrapped contains the copies of that key in the
	// bucket, each wrapped with a recovery key.
	Key func(ctx context.Context, v Volume, wrapped [][]byte) ([]byte, error)
	// Admit, if not nil, may refuse access to an unencrypted volume whose owner is known.
	Admit func(ctx context.Context, v Volume) error
	// Owner and Class are recorded in the groups that Add lists.
	Owner Owner
	Class string
	// Guard is consulted before a snapshot is deleted. If it is nil, only pins prevent a deletion.
	Guard Guard
	// Writer returns the identity with which a catalog is updated. Nil means one that belongs to no site.
	Writer func(pack.Volume) catalogue.Writer
	// Pruning is shared by the clients that prune concurrently. It may be nil.
	Pruning *Pruning
}

const (
	version = 1
	maxSize = 16 << 20

	maxConflictDelay = 10 * time.Second
)

func (c *Client) object() string { return "inventory/" + c.Tenant }

// Read returns the inventory, or an empty one if none exists.
func (c *Client) Read(ctx context.Context) (*Inventory, error) {
	inv, _, err := c.read(ctx)
	return inv, err
}

func (c *Client) read(ctx context.Context) (*Inventory, bucket.ETag, error) {
	inv := &Inventory{Version: version}
	b, info, err := c.Bucket.GetAll(ctx, c.object(), maxSize)
	if errors.Is(err, bucket.ErrNotFound) {
		return inv, "", nil
	} else if errors.Is(err, bucket.ErrCorrupt) {
		return nil, "", fmt.Errorf("%w; remora bucket repair rebuilds it", err)
	} else if err != nil {
		return nil, "", err
	}
	var invalid error
	err = readbudget.Decode(ctx, readbudget.Inventory, b, func() { invalid = Decode(c.object(), b, inv) })
	if errors.Is(err, readbudget.ErrTooComplex) {
		return inv, info.ETag, fmt.Errorf("%w: %s: %w; remora bucket repair rebuilds it", pack.ErrDamaged, c.object(), err)
	} else if err != nil {
		return nil, "", fmt.Errorf("read %s: %w", c.object(), err)
	}
	return inv, info.ETag, invalid
}

// edit applies change to the inventory with a conditional write. If another writer got there first,
// change is called again, and may find its own update already applied.
func (c *Client) edit(ctx context.Context, change func(*Inventory) error) error {
	const tries = 100
	var refusal error
	for attempt := range tries {
		began := time.Now()
		inv, tag, err := c.read(ctx)
		if err != nil {
			return err
		}
		before := Encode(inv)
		if err := change(inv); err != nil || bytes.Equal(before, Encode(inv)) {
			return err
		}
		inv.Nonce = rand.Text()
		after := Encode(inv)
		if len(after) > maxSize || len(after) > maxSize/2 && len(after) > len(before)+len(`"deleting":true,`) {
			return fmt.Errorf("%s exceeds %d MiB; delete some group snapshots", c.object(), maxSize/2>>20)
		}
		if _, refusal = c.Bucket.Replace(ctx, c.object(), tag, after); !errors.Is(refusal, bucket.ErrChanged) {
			return refusal
		}
		// All workloads of a schedule write at once, and only one of the attempts that overlap succeeds.
		delays := backoff.Exponential{First: time.Since(began), Max: maxConflictDelay, Jitter: true}
		if !errors.Is(refusal, bucket.ErrStaleKey) && !backoff.Sleep(ctx, delays.Delay(attempt)) {
			return ctx.Err()
		}
	}
	if errors.Is(refusal, bucket.ErrStaleKey) {
		return refusal
	}
	return fmt.Errorf("write %s: %w, %d times in a row", c.object(), bucket.ErrChanged, tries)
}

// Encode returns a document in the form of the objects in FORMAT.md.
func Encode(document any) []byte {
	text, _ := json.Marshal(document) // cannot fail for strings, numbers and times
	return fmt.Appendf(text, "\n%08x", bucket.Sum(text))
}

// Decode parses a result of Encode that has version 1. object is its key, for messages.
func Decode(object string, b []byte, document any) error {
	text, sum, _ := bytes.Cut(b, []byte("\n"))
	var head struct{ Version int }
	switch {
	case string(sum) != fmt.Sprintf("%08x", bucket.Sum(text)) || json.Unmarshal(text, &head) != nil:
		return fmt.Errorf("%w: %s; remora bucket repair rebuilds it", pack.ErrDamaged, object)
	case head.Version != version:
		return fmt.Errorf("%w: %s has version %d", pack.ErrNewer, object, head.Version)
	}
	return json.Unmarshal(text, document)
}
