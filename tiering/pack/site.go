package pack

import (
	"fmt"
	"slices"
	"time"

	"github.com/remora-storage/remora/cachefs/record"
)

// SiteFormatVersion is the format version of a catalog that has a Site. Older releases refuse such a
// catalog instead of ignoring the fence.
const SiteFormatVersion = 2

// SiteMarker returns the key of the object that records that the volume's catalog has a Site.
func (v Volume) SiteMarker() string { return "v/" + string(v) + "/site" }

// SiteState says whether a site may write.
type SiteState string

// The states of a Site. These strings are stored in the bucket.
const (
	SiteActive    SiteState = "active"
	SiteReleased  SiteState = "released"  // the bucket has all data, and any standby may take over
	SitePromoting SiteState = "promoting" // the previous site is fenced, and the start is not chosen yet
	SiteUnknown   SiteState = "unknown"   // the catalog was rebuilt, so no site may write
)

// SiteID identifies one period in which a cluster has a volume.
type SiteID struct {
	Token   string `json:"token"`   // the ID of the replica group
	Cluster string `json:"cluster"` // the UID of the namespace kube-system
}

// SiteSettings are the settings of a volume that its owner publishes for standbys.
type SiteSettings struct {
	// Lease is how long the owner acknowledges writes after it has last read its token. 0 means forever.
	Lease time.Duration `json:"lease,omitempty"`
	Size  int64         `json:"size,omitempty"` // in bytes
	FS    string        `json:"fs,omitempty"`   // the file system in block mode
}

// Site is the one site that may update a catalog.
type Site struct {
	SiteID
	SiteSettings
	State SiteState `json:"state"`
	Since time.Time `json:"since"` // when the token was written
	// Epoch and Incarnation are lower than those of all of the site's owners.
	Epoch       record.Epoch       `json:"epoch,omitempty"`
	Incarnation record.Incarnation `json:"incarnation,omitempty"`
	// Start is the volume's newest state, from a release or promotion until the next site has stored a
	// snapshot. Anything later in the bucket belongs to an abandoned history.
	Start Start `json:"start,omitzero"`
	// Former lists the latest sites before this one, oldest first.
	Former []FormerSite `json:"former,omitempty"`
	// Abandoned lists the logs that promotions have shortened or removed.
	Abandoned []AbandonedLog `json:"abandoned,omitempty"`
}

// AbandonedLog is the log of a base as it was before a promotion. It expires with that base.
type AbandonedLog struct {
	Base Number `json:"base"`
	Log  Log    `json:"log"`
}

// Start is a stored snapshot, or the end of its log.
type Start struct {
	Number  Number `json:"number"`
	WithLog bool   `json:"withLog,omitempty"`
}

// SitePin is the ID of the pin on Site.Start.
const SitePin = "site"

// FormerSite is a site that was replaced.
type FormerSite struct {
	Token    string       `json:"token"`
	Released bool         `json:"released,omitempty"` // the bucket had all of its data
	Next     record.Epoch `json:"next"`               // Site.Epoch of its successor
}

// Is reports whether the site has a token and a state. s may be nil.
func (s *Site) Is(token string, state SiteState) bool {
	return s != nil && s.Token == token && s.State == state
}

// ReleasedBy reports whether the site with a token has stored all of its data, and released the volume.
func (s *Site) ReleasedBy(token string) bool {
	return s.Is(token, SiteReleased) || slices.ContainsFunc(s.Former, func(f FormerSite) bool { return f.Token == token && f.Released })
}

// OwnsEpoch reports whether no other site can have used an epoch of the site with a token.
func (s *Site) OwnsEpoch(token string, epoch record.Epoch) bool {
	return s.Token == token || slices.ContainsFunc(s.Former, func(f FormerSite) bool { return f.Token == token && epoch <= f.Next })
}

// String describes the site for users.
func (s *Site) String() string {
	switch s.State {
	case SiteUnknown:
		return "the catalog was rebuilt, and names no active site"
	case SiteReleased:
		return fmt.Sprintf("site %.8s has released the volume", s.Cluster)
	case SitePromoting:
		return fmt.Sprintf("site %.8s began a promotion at %s", s.Cluster, s.Since.Format(time.RFC3339))
	}
	return fmt.Sprintf("site %.8s has been active since %s", s.Cluster, s.Since.Format(time.RFC3339))
}
