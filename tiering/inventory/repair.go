package inventory

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// Evidence is what the other objects of one volume imply about the inventory.
type Evidence struct {
	Volume    Volume // RecoveryKeys is ignored
	Catalogue *pack.Catalogue
	Objects   []string // keys below the volume's prefix; only those of wrapped keys matter
	Required  bool     // the volume must be listed even if it has no group and no wrapped key
	// RecoveryKey is the public key with which to wrap the volume's key. It replaces the recovery
	// keys whose wrapped key is lost. If it is empty, lost keys are only reported.
	RecoveryKey string
}

// Fault is a problem that Repair has found.
type Fault struct {
	Object, Problem string
	LostKey         bool // the fault remains: a wrapped key is lost, and no RecoveryKey was given
}

// Repair makes the inventory list a volume, its wrapped keys and its parts of group snapshots. It
// replaces a corrupt inventory with one that lists only this volume. With dryRun it writes nothing.
func (c *Client) Repair(ctx context.Context, e Evidence, dryRun bool) (faults []Fault, _ error) {
	inv, _, err := c.read(ctx)
	if isCorrupt(err) {
		faults, inv, err = append(faults, Fault{Object: c.object(), Problem: "corrupt"}), &Inventory{}, nil
		if e.Required = true; !dryRun {
			err = c.reset(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	intact, lost, err := c.checkKeys(ctx, inv, &e)
	if err != nil {
		return nil, err
	}
	if e.RecoveryKey == "" || e.Volume.KeyID == "" {
		for _, id := range lost {
			faults = append(faults, Fault{keyObject(e.Volume.ID, id), "missing or corrupt", true})
		}
		lost = nil
	} else {
		replaced, id, err := c.replaceKeys(ctx, e, intact, lost, dryRun)
		if faults, intact = append(faults, replaced...), append(intact, id); err != nil {
			return nil, err
		}
	}
	problems := inv.merge(e, intact, lost)
	if len(problems) == 0 {
		return faults, nil
	}
	faults = append(faults, Fault{Object: c.object(), Problem: strings.Join(problems, "; ")})
	if dryRun {
		return faults, nil
	}
	if err = c.edit(ctx, func(inv *Inventory) error { inv.merge(e, intact, lost); return nil }); err != nil {
		return nil, err
	}
	return faults, nil
}

func isCorrupt(err error) bool {
	return errors.Is(err, pack.ErrDamaged) || errors.Is(err, bucket.ErrDamaged)
}

// reset replaces the inventory with an empty one if it is still corrupt.
func (c *Client) reset(ctx context.Context) error {
	info, err := c.Bucket.Head(ctx, c.object())
	if err != nil {
		return err
	}
	if _, _, err := c.read(ctx); !isCorrupt(err) {
		return err
	}
	_, err = c.Bucket.Replace(ctx, c.object(), info.ETag, Encode(Inventory{Version: version, Nonce: rand.Text()}))
	return err
}

// checkKeys reads the wrapped keys that exist or are listed, and returns the IDs of their recovery keys. It
// sets e.Volume.Name to the name that the inventory or a key records: for a claim, that is the claim's name,
// whereas the other objects have the name of its Volume.
func (c *Client) checkKeys(ctx context.Context, inv *Inventory, e *Evidence) (intact, lost []string, _ error) {
	var ids []string
	name := ""
	if v := inv.Volume(e.Volume.ID); v != nil {
		ids, name = slices.Clone(v.RecoveryKeys), v.Name
	}
	for _, key := range e.Objects {
		if id, ok := strings.CutPrefix(key, keyObject(e.Volume.ID, "")); ok && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	for _, id := range ids {
		switch k, err := readKey(ctx, c.Bucket, keyObject(e.Volume.ID, id)); {
		case err == nil:
			intact, name = append(intact, id), cmp.Or(name, k.Volume)
		case isCorrupt(err) || errors.Is(err, bucket.ErrNotFound):
			lost = append(lost, id)
		default:
			return nil, nil, err
		}
	}
	e.Volume.Name = cmp.Or(name, e.Volume.Name)
	return intact, lost, nil
}

// replaceKeys deletes the corrupt wrapped keys, and stores one for e.RecoveryKey, whose ID it returns.
func (c *Client) replaceKeys(ctx context.Context, e Evidence, intact, lost []string, dryRun bool,
) (faults []Fault, id string, _ error) {
	public, err := recoverykey.ParsePublic(e.RecoveryKey)
	if err != nil {
		return nil, "", fmt.Errorf("recovery key %w", err)
	}
	if id = public.ID(); !slices.Contains(intact, id) && !slices.Contains(lost, id) {
		faults = append(faults, Fault{Object: keyObject(e.Volume.ID, id), Problem: "missing"})
	}
	for _, id := range lost {
		object := keyObject(e.Volume.ID, id)
		if faults = append(faults, Fault{Object: object, Problem: "missing or corrupt"}); dryRun {
			continue
		}
		if err := c.Bucket.Delete(ctx, object); err != nil {
			return nil, "", err
		}
	}
	if !dryRun {
		_, err = c.storeKey(ctx, e.Volume, e.RecoveryKey)
	}
	return faults, id, err
}

// merge adds the entries that the evidence implies, and describes what was missing. intact and
// dropped are IDs of recovery keys.
func (inv *Inventory) merge(e Evidence, intact, dropped []string) (problems []string) {
	grouped := false
	for _, s := range e.Catalogue.Snapshots {
		for _, p := range s.Pins {
			name, ok := strings.CutPrefix(p.ID, catalogue.GroupPin)
			if grouped = grouped || ok; ok && inv.addMember(name, e.Volume, s) {
				problems = append(problems, fmt.Sprintf("does not list @%d in group %s", s.Number, name))
			}
		}
	}
	if inv.Volume(e.Volume.ID) == nil {
		if !grouped && len(intact) == 0 && (!e.Required || e.Catalogue.Newest() == nil) {
			return nil
		}
		inv.Volumes, problems = append(inv.Volumes, e.Volume), []string{"does not list the volume"}
		inv.Volume(e.Volume.ID).RecoveryKeys = slices.Compact(slices.Sorted(slices.Values(intact)))
	}
	v := inv.Volume(e.Volume.ID)
	for _, id := range intact {
		if !slices.Contains(v.RecoveryKeys, id) {
			v.RecoveryKeys, problems = append(v.RecoveryKeys, id), append(problems, "does not list recovery key "+id)
		}
	}
	for _, id := range dropped {
		if i := slices.Index(v.RecoveryKeys, id); i >= 0 && !slices.Contains(intact, id) {
			v.RecoveryKeys = slices.Delete(v.RecoveryKeys, i, i+1)
			problems = append(problems, "lists the lost recovery key "+id)
		}
	}
	return problems
}

// maxMemberSkew bounds the time between the members of a group, including the skew of node clocks.
// A snapshot outside this bound is left over from an earlier group with the same name.
const maxMemberSkew = time.Minute

// addMember adds a snapshot to a group if it belongs there, and reports whether it did. It is no
// longer known whether hooks ran, so a recreated group is marked as crash-consistent.
func (inv *Inventory) addMember(name string, v Volume, s pack.Snapshot) bool {
	if inv.Group(name) == nil {
		inv.Groups = append(inv.Groups, Group{Name: name, Schedule: s.Schedule, Time: s.Time, Consistency: Crash})
		slices.SortStableFunc(inv.Groups, func(a, b Group) int { return a.Time.Compare(b.Time) })
	}
	g := inv.Group(name)
	if g.Time.Sub(s.Time).Abs() > maxMemberSkew ||
		slices.ContainsFunc(g.Members, func(m Member) bool { return m.ID == v.ID }) {
		return false
	}
	g.Members = append(g.Members, Member{Volume: v.Name, ID: v.ID, Time: s.Time, Number: s.Number, Bytes: s.Bytes})
	return true
}
