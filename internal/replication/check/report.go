package check

import (
	"fmt"
	"slices"
	"strings"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/cachefs/record"
)

// Finding describes one problem, or one informational note.
type Finding struct {
	Path  string `json:"path"`            // file or directory
	What  string `json:"what"`            // the affected structure: superblock, journal, inode, arena, ...
	Where string `json:"where,omitempty"` // location in the structure: offset, key, inode, blob or block
	Means string `json:"means"`
	// Advice is what to do about the finding. It is empty in notes, and where Means includes the fix.
	Advice string `json:"advice,omitempty"`
}

// String formats the finding as one line.
func (f Finding) String() string {
	if f.Where == "" {
		return fmt.Sprintf("%s: %s: %s", f.Path, f.What, f.Means)
	}
	return fmt.Sprintf("%s: %s: %s: %s", f.Path, f.What, f.Where, f.Means)
}

// Replica summarizes a checked replica.
type Replica struct {
	Path       string       `json:"path"`
	ID         diskdir.ID   `json:"id"`
	Group      diskdir.ID   `json:"group"`
	Volume     string       `json:"volume"`
	VolumeUID  string       `json:"volumeUID"`
	Checkpoint record.Index `json:"checkpoint"`
	Index      record.Index `json:"index"`   // last log index that was applied
	Inodes     int          `json:"inodes"`  // number of inodes found
	Blobs      int          `json:"blobs"`   // number of blobs found
	Blocks     int          `json:"blocks"`  // number of 4 KiB blocks verified
	Unbound    int          `json:"unbound"` // acknowledged records without a log index
	// Digest is a hash of the logical content at Index. It is empty if the replica has no peers or
	// does not have all content locally.
	Digest string `json:"digest,omitempty"`
}

// Report is the result of a check.
type Report struct {
	Replicas []Replica `json:"replicas"`
	Findings []Finding `json:"findings"`
	Omitted  int       `json:"omitted"` // number of findings beyond Config.MaxFindings
	Notes    []Finding `json:"notes"`   // informational; not problems
}

// Bad reports whether the check found a problem.
func (r *Report) Bad() bool { return len(r.Findings) > 0 }

// notChecked starts a note about data that a check has skipped.
const notChecked = "not checked: "

// Summary returns the last line of the check's output.
func (r *Report) Summary() string {
	summary := fmt.Sprintf("checked %s: %s", count(len(r.Replicas), "replica"), count(len(r.Findings)+r.Omitted, "finding"))
	if slices.ContainsFunc(r.Notes, func(n Finding) bool { return strings.HasPrefix(n.Means, notChecked) }) {
		summary += "; some data could not be checked, see --verbose"
	}
	return summary
}

func count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// oneLine collapses whitespace, so that a finding fits on one line.
func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// scope collects the findings of one disk directory or replica and limits their number.
type scope struct {
	report *Report
	dir    string
	left   int // findings that may still be added
}

func (c *checker) scope(dir string) *scope {
	return &scope{report: c.out, dir: dir, left: c.cfg.MaxFindings}
}

// find adds a finding with the usual advice for its structure.
func (s *scope) find(path, what, where, format string, args ...any) {
	s.findWith(adviceFor(what), path, what, where, format, args...)
}

func (s *scope) findWith(advice, path, what, where, format string, args ...any) {
	if s.left == 0 {
		s.report.Omitted++
		return
	}
	s.left--
	s.report.Findings = append(s.report.Findings, Finding{path, what, where, oneLine(fmt.Sprintf(format, args...)), advice})
}

func (s *scope) note(path, what, where, format string, args ...any) {
	s.report.Notes = append(s.report.Notes, Finding{path, what, where, oneLine(fmt.Sprintf(format, args...)), ""})
}
