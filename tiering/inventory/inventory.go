// Package inventory leads from the names that people know to a tenant's snapshots when nothing but the bucket
// is left: which volumes had a name, their wrapped keys, and which snapshots are of one moment (FORMAT.md).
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

	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/pack"
)

// Inventory is what a bucket has of a tenant.
type Inventory struct {
	Version int      `json:"version"`
	Nonce   string   `json:"nonce"`
	Volumes []Volume `json:"volumes"`
	Groups  []Group  `json:"groups"`
}

// Volume is one that has snapshots, or may have.
type Volume struct {
	Name         string      `json:"name"`
	ID           pack.Volume `json:"id"`
	KeyID        string      `json:"keyID,omitempty"` // empty: it is not sealed
	RecoveryKeys []string    `json:"recoveryKeys,omitempty"`
}

// Group is snapshots of one moment.
type Group struct {
	Name        string    `json:"name"`
	Schedule    string    `json:"schedule,omitempty"`
	Time        time.Time `json:"time"`
	Consistency string    `json:"consistency"`
	Deleting    bool      `json:"deleting,omitempty"`
	Members     []Member  `json:"members"`
}

// The consistencies of a Group.
const (
	Crash       = "Crash"       // as after a power cut of all its pods at once
	Application = "Application" // that, and hooks have prepared it
)

// Member is one volume's snapshot in a Group.
type Member struct {
	Volume string      `json:"volume"`
	ID     pack.Volume `json:"id"`
	Time   time.Time   `json:"time"`
	Number pack.Number `json:"number"` // 0: it is not stored yet
	Bytes  int64       `json:"bytes"`
}

// Group finds one; nil if there is none.
func (inv *Inventory) Group(name string) *Group {
	if i := slices.IndexFunc(inv.Groups, func(g Group) bool { return g.Name == name }); i >= 0 {
		return &inv.Groups[i]
	}
	return nil
}

// Volume finds one; nil if there is none.
func (inv *Inventory) Volume(id pack.Volume) *Volume {
	if i := slices.IndexFunc(inv.Volumes, func(v Volume) bool { return v.ID == id }); i >= 0 {
		return &inv.Volumes[i]
	}
	return nil
}

// Client reads and changes the inventory of a tenant. Its methods may be called at once.
type Client struct {
	Bucket *bucket.Bucket
	Tenant string
	// Key finds that of a sealed volume. wrapped is what the bucket has of it for recovery keys.
	Key func(ctx context.Context, v Volume, wrapped [][]byte) ([]byte, error)
}

const (
	version = 1
	maxSize = 16 << 20
)

func (c *Client) object() string { return "inventory/" + c.Tenant }

// Read returns an empty inventory where there is none.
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
	return inv, info.ETag, decode(c.object(), b, inv)
}

// edit calls change again if somebody else has written meanwhile, and it may then find its own work done.
func (c *Client) edit(ctx context.Context, change func(*Inventory) error) error {
	const tries = 100
	var refusal error
	for range tries {
		inv, tag, err := c.read(ctx)
		if err != nil {
			return err
		}
		before := encode(inv)
		if err := change(inv); err != nil || bytes.Equal(before, encode(inv)) {
			return err
		}
		inv.Nonce = rand.Text()
		after := encode(inv)
		if len(after) > maxSize || len(after) > maxSize/2 && len(after) > len(before)+len(`"deleting":true,`) {
			return fmt.Errorf("%s exceeds %d MiB; delete some group snapshots", c.object(), maxSize/2>>20)
		}
		if _, refusal = c.Bucket.Replace(ctx, c.object(), tag, after); !errors.Is(refusal, bucket.ErrChanged) {
			return refusal
		}
	}
	if errors.Is(refusal, bucket.ErrStaleKey) {
		return refusal
	}
	return fmt.Errorf("write %s: %w, %d times in a row", c.object(), bucket.ErrChanged, tries)
}

func encode(document any) []byte {
	text, _ := json.Marshal(document) // of strings, numbers and times
	return fmt.Appendf(text, "\n%08x", bucket.Sum(text))
}

func decode(object string, b []byte, document any) error {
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
