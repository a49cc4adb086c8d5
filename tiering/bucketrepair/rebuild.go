package bucketrepair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/pack"
)

// spareNames is the number of pack names reserved beyond the last pack of an unfinished upload,
// which may still be running.
const spareNames = 64

// rebuild derives a catalog from the listed objects. old is an outdated or empty catalog, which
// contributes the names and pins that it knows.
func (r *repair) rebuild(ctx context.Context, old *pack.Catalogue) (*pack.Catalogue, error) {
	c := &pack.Catalogue{Volume: r.Tenant + "/" + r.Name, Numbers: max(old.Numbers, r.objects.highestNumber())}
	lastHolder := map[pack.ID]pack.Number{}
	var manifests []*pack.Manifest
	for _, n := range r.objects.manifests {
		if n <= old.Numbers && old.Find(n) == nil && !slices.Contains(r.returned, n) { // the snapshot was deleted
			c.Garbage = append(c.Garbage, pack.Garbage{Manifest: n, Since: r.now})
			continue
		}
		m, err := r.Source.Manifest(ctx, n)
		switch {
		case errors.Is(err, bucket.ErrNotFound): // garbage collected since the listing
			continue
		// A corrupt manifest stays listed so that verify reports it, and retains every pack that it
		// may reference.
		case isCorrupt(err):
			m = &pack.Manifest{Number: n}
			for _, id := range r.objects.packs {
				if id.Upload <= n {
					lastHolder[id] = n
				}
			}
		case err != nil:
			return nil, err
		default:
			c.Owner = m.Position.Owner
		}
		c.Snapshots = append(c.Snapshots, r.entry(m, old))
		for _, p := range m.Packs {
			lastHolder[p.ID] = n
		}
		m.Packs, m.Pages, m.PackList = nil, nil, nil // these can take megabytes, and only the position is needed later
		manifests = append(manifests, m)
	}
	if mismatch := checkName(c.Volume, manifests); mismatch != nil {
		name, err := r.volumeOfClaim(ctx, manifests)
		if name == "" {
			return nil, cmp.Or(err, mismatch)
		}
		c.Volume = name
	}
	r.addUnfinished(c, old, lastHolder)
	r.addPacks(c, lastHolder)
	if err := r.addGroups(ctx, c); err != nil {
		return nil, err
	}
	if slices.Contains(r.objects.other, r.Source.Volume.SiteMarker()) || old.Site != nil {
		c.Site = &pack.Site{State: pack.SiteUnknown, Since: r.now} // an outdated catalog may name a former site
	}
	return c, r.addLogs(ctx, c, manifests)
}

// checkName fails if the manifests have names, and none has the given one. They can have several, because
// each site of a standby has its own name for the volume.
func checkName(name string, manifests []*pack.Manifest) error {
	other := ""
	for _, m := range manifests {
		if m.Volume == name {
			return nil
		}
		other = cmp.Or(m.Volume, other)
	}
	if other != "" {
		return fmt.Errorf("the snapshots belong to volume %s, not %s: correct the name", other, name)
	}
	return nil
}

// volumeOfClaim returns the newest name in the manifests if Config.Name is the name of the volume's claim,
// and otherwise "".
func (r *repair) volumeOfClaim(ctx context.Context, manifests []*pack.Manifest) (string, error) {
	if isClaim, err := r.inventory.HasName(ctx, r.Source.Volume, r.Name); !isClaim {
		return "", err
	}
	for _, m := range slices.Backward(manifests) {
		if strings.HasPrefix(m.Volume, r.Tenant+"/") {
			return m.Volume, nil
		}
	}
	return "", nil
}

func isCorrupt(err error) bool {
	return !errors.Is(err, bucket.ErrUnavailable) &&
		slices.ContainsFunc([]error{pack.ErrDamaged, pack.ErrWrongKey, bucket.ErrDamaged, io.ErrUnexpectedEOF},
			func(kind error) bool { return errors.Is(err, kind) })
}

func (r *repair) entry(m *pack.Manifest, old *pack.Catalogue) pack.Snapshot {
	known := cmp.Or(old.Find(m.Number), &pack.Snapshot{})
	s := pack.Snapshot{Number: m.Number, Phase: pack.Stored, Time: m.Time, Bytes: m.Blocks * record.BlockSize,
		Name: cmp.Or(m.Name, known.Name), Schedule: cmp.Or(m.Schedule, known.Schedule),
		Automatic: m.Automatic || known.Automatic, Revert: m.Revert, Paged: m.Paged() || known.Paged}
	for _, p := range m.Packs {
		if p.ID.Upload == m.Number {
			s.Sent += p.Size
		}
	}
	s.Pins = slices.DeleteFunc(known.PinsAt(r.now), func(p pack.Pin) bool {
		return p.ID == pack.LogPin || p.ID == pack.SitePin || p.ID == catalogue.RepairPin
	})
	if r.Hold > 0 {
		s.Pins = append(s.Pins, pack.Pin{ID: catalogue.RepairPin, For: r.Name, Until: r.now.Add(r.Hold)})
	}
	return s
}

// addUnfinished lists the packs that are newer than every manifest as an unfinished upload, so that
// the next upload can reuse them.
func (r *repair) addUnfinished(c, old *pack.Catalogue, lastHolder map[pack.ID]pack.Number) {
	newest := cmp.Or(c.Newest(), &pack.Snapshot{}).Number
	if c.Numbers == newest || c.Numbers == old.Numbers || slices.Contains(r.objects.manifests, c.Numbers) {
		return
	}
	c.Snapshots = append(c.Snapshots, pack.Snapshot{Number: c.Numbers, Phase: pack.Uploading, Time: r.now})
	for id, n := range lastHolder {
		if n == newest {
			lastHolder[id] = c.Numbers
		}
	}
	for _, id := range r.objects.packs {
		if id.Upload > newest {
			lastHolder[id] = c.Numbers
		}
	}
	last := r.objects.packs[len(r.objects.packs)-1]
	for id := range (pack.Range{Upload: c.Numbers, First: last.N, End: last.N + 1 + spareNames}).IDs() {
		lastHolder[id] = c.Numbers
	}
}

// addPacks lists the packs that snapshots hold, whether they exist or not, and all others as garbage
// that outlasts the hold.
func (r *repair) addPacks(c *pack.Catalogue, lastHolder map[pack.ID]pack.Number) {
	ids := slices.Clone(r.objects.packs)
	for id := range lastHolder {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, pack.ID.Compare)
	ids = slices.Compact(ids)
	ranges := rangesOf(ids, lastHolder, 0)
	for shift := 2; len(ranges) > pack.MaxRanges && shift <= 32; shift += 2 {
		ranges = rangesOf(ids, lastHolder, shift)
	}
	for _, h := range ranges {
		if h.Until == 0 {
			c.Garbage = append(c.Garbage, pack.Garbage{Packs: h.Range, Since: r.now.Add(r.Hold)})
		} else {
			c.Packs = append(c.Packs, h)
		}
	}
}

// rangesOf joins sorted packs into ranges. Consecutive packs whose numbers differ only in the lowest shift
// bits are held as long as the longest-held of them; see pack.MaxRanges.
func rangesOf(ids []pack.ID, lastHolder map[pack.ID]pack.Number, shift int) (ranges []pack.Held) {
	for len(ids) > 0 {
		first := ids[0]
		h := pack.Held{Upload: first.Upload, First: first.N, End: first.N}
		for ; len(ids) > 0 && ids[0] == (pack.ID{Upload: h.Upload, N: h.End}) && h.End>>shift == h.First>>shift; ids = ids[1:] {
			h.End, h.Until = h.End+1, max(h.Until, lastHolder[ids[0]])
		}
		if k := len(ranges) - 1; k >= 0 && ranges[k].Upload == h.Upload && ranges[k].End == h.First &&
			ranges[k].Until == h.Until {
			ranges[k].End = h.End
		} else {
			ranges = append(ranges, h)
		}
	}
	return ranges
}

// addGroups restores the names and pins of the members of group snapshots from the inventory.
func (r *repair) addGroups(ctx context.Context, c *pack.Catalogue) error {
	inv, err := r.inventory.Read(ctx)
	if isCorrupt(err) {
		return nil
	} else if err != nil {
		return err
	}
	for _, g := range inv.Groups {
		pin := pack.Pin{ID: catalogue.GroupPin + g.Name, For: g.Name, Until: pack.Forever}
		for _, m := range g.Members {
			if s := c.Find(m.Number); s != nil && m.ID == r.Source.Volume {
				s.Name, s.Schedule = g.Name, g.Schedule
				s.Pins = append(slices.DeleteFunc(s.Pins, func(p pack.Pin) bool { return p.ID == pin.ID }), pin)
			}
		}
	}
	return nil
}
