package report

import (
	"fmt"
	"time"
)

// BucketScrub is the state of the background verification of a volume's packs.
type BucketScrub struct {
	Completed time.Time `json:"completed,omitzero"` // when a pass over all packs last ended
	Behind    bool      `json:"behind,omitempty"`   // the current pass has outlasted the interval
	Failing   bool      `json:"failing,omitempty"`  // the bucket or a pack is unreadable, without proof of a loss
	// Lost is the number of missing or corrupt packs that the newest snapshot uses.
	Lost int `json:"lost,omitempty"`
	// Irreparable means that no replica had all content of those packs.
	Irreparable bool `json:"irreparable,omitempty"`
	// Damaged is the number of older snapshots that hold a lost pack, and NewestDamaged is the newest
	// of them.
	Damaged       int    `json:"damaged,omitempty"`
	NewestDamaged uint64 `json:"newestDamaged,omitempty"`
	// Found counts the packs that this process has found to be lost. It returns to 0 some minutes after the
	// last one.
	Found int `json:"found,omitempty"`
}

// Problem describes what needs attention and its fix, or returns empty strings.
func (s *BucketScrub) Problem() (text, fix string) {
	lost := fmt.Sprintf("its newest snapshot uses %d missing or corrupt pack(s) in the bucket", s.Lost)
	switch {
	case s.Lost > 0 && s.Irreparable:
		return lost + ", with content that no replica has", "put the packs back from a backup or an older object " +
			"version, or overwrite or delete the affected files; remora bucket verify names the packs"
	case s.Lost > 0:
		return lost, "the next snapshot uploads their content again; if no pod uses the volume, take a snapshot"
	case s.Damaged > 0:
		return fmt.Sprintf("%d older snapshot(s), up to number %d, hold missing or corrupt packs; newer ones do not",
				s.Damaged, s.NewestDamaged),
			"put the packs back from an older object version, or let these snapshots expire; remora bucket verify " +
				"shows which can be restored"
	case s.Failing:
		return "its packs in the bucket cannot be verified", `the log message "bucket scrub failed" has the cause`
	case s.Behind:
		return "the verification of its packs takes longer than bucketScrub.every",
			"raise bucketScrub.rate or bucketScrub.every in its class"
	}
	return "", ""
}
