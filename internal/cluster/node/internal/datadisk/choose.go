package datadisk

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/remora-storage/remora/volume/health"
)

// Request describes a new replica.
type Request struct {
	Tenant string
	Tags   []string
	Bytes  int64  // its size
	Path   string // of the disk that must hold it; empty allows any
	// Optional means that the replica is refused if it exceeds the overcommit ratio.
	Optional bool
}

// ErrNoDisk means that no disk suits a Request.
var ErrNoDisk = errors.New("no disk is suitable")

// Choose returns the disk with the most free space per replica, among those that have the tags.
// It prefers the disks that have space within their overcommit ratio and the tenant's share.
func (s *Set) Choose(r Request, loads map[string]Load) (*Disk, error) {
	s.checkMounts()
	var best *Disk
	var reasons []string
	bestScore := -1.0
	for _, report := range s.Report(loads) {
		if why := unsuitable(report, r); why != "" {
			reasons = append(reasons, report.Path+" "+why)
			continue
		}
		d := s.disks[slices.IndexFunc(s.disks, func(d *Disk) bool { return d.ID == report.ID })]
		score := float64(report.Free) / float64(loads[d.ID].Replicas+1)
		if report.Uncommitted() < r.Bytes || d.Full(r.Tenant) {
			score /= math.MaxInt64
		}
		if score > bestScore {
			best, bestScore = d, score
		}
	}
	if best == nil {
		return nil, fmt.Errorf("%w: %s", ErrNoDisk, strings.Join(reasons, "; "))
	}
	return best, nil
}

// Check returns an error if the disk of an existing directory does not suit a Request.
func (s *Set) Check(directory string, r Request, loads map[string]Load) error {
	for _, report := range s.Report(loads) {
		if report.ID == health.DiskID(directory) {
			return check(report, r)
		}
	}
	return fmt.Errorf("disk directory %s: %w", directory, ErrNotListed)
}

// CheckGrowth returns ErrNoDisk if the disk of a directory does not allow its replicas to grow by more bytes.
func (s *Set) CheckGrowth(directory string, more int64, loads map[string]Load) error {
	r := Request{Bytes: more, Optional: true}
	if root := s.Unlisted(loads); root != nil && health.DiskID(directory) == "" {
		return check(*root, r)
	}
	return s.Check(directory, r, loads)
}

func check(d health.Disk, r Request) error {
	if why := unsuitable(d, r); why != "" {
		return fmt.Errorf("%w: %s %s", ErrNoDisk, d.Path, why)
	}
	return nil
}

func unsuitable(d health.Disk, r Request) string {
	switch {
	case r.Path != "" && d.Path != r.Path:
		return "is not the requested disk " + r.Path
	case !d.HasTags(r.Tags):
		return fmt.Sprintf("has the tags %v instead of %v", d.Tags, r.Tags)
	case d.Fault != "" && d.ID != "":
		return "is " + d.Fault.Describe()
	case d.Volatile:
		return "is " + health.WhyVolatile
	case r.Optional && d.Uncommitted() < r.Bytes:
		return fmt.Sprintf("has only %d MiB that are not promised to other volumes (Helm value overcommit)", d.Uncommitted()>>20)
	}
	return ""
}
