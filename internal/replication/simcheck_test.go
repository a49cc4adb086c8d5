package replication

import (
	"fmt"
	mrand "math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/internal/faultfs"
	"github.com/remora-storage/remora/internal/replication/check"
	"github.com/remora-storage/remora/internal/replication/check/checktest"
)

// simImage is a node's disk as a crash left it.
type simImage struct {
	fs      *faultfs.FS
	origin  string // the node and the time of the crash
	witness bool
}

// keepImage saves a copy of the disk of a node that has just crashed, unless the simulation has
// corrupted that disk on purpose. It does not use the simulation's random number generator.
func (s *sim) keepImage(n *simNode) {
	if n.rotten || n.damaged.Load() {
		return
	}
	s.images = append(s.images, simImage{
		fs:      n.fs.Image(mrand.New(mrand.NewPCG(1, 1)), faultfs.Killed, nil),
		origin:  fmt.Sprintf("node %d at %v", n.id, time.Since(s.begin)),
		witness: n.witness,
	})
}

// checkImages runs `remora check` on every crash image. It runs after the simulation, so it cannot
// change the order of events.
//
// Replicas that the check finds at the same index must have the same digest. That fails if the
// check applies an entry that the group discarded later.
func (s *sim) checkImages() {
	digests := map[string]string{}
	for _, image := range s.images {
		report, err := checktest.Run(image.fs, "disk-0", s.plan.key)
		if err != nil {
			s.misdiagnosed(image, err)
		}
		s.work["crash images checked"]++
		for _, f := range slices.DeleteFunc(report.Findings, isAboutFiles) {
			if !image.witness || f.What != "metadata" { // the simulation's superblocks do not mark witnesses
				s.misdiagnosed(image, f)
			}
		}
		if strings.Contains(fmt.Sprint(report.Notes), "beyond the journal's last commit index") {
			s.work["crash images ahead of their commit index"]++
		}
		for _, r := range report.Replicas {
			if r.Digest == "" || s.oracle.loss != nil { // after an accepted loss, indexes are used again
				continue
			}
			at := fmt.Sprintf("index %d of group %v", r.Index, r.Group)
			if other, ok := digests[at]; ok && other != r.Digest {
				s.misdiagnosed(image, "another image has a different digest at "+at)
			}
			digests[at] = r.Digest
		}
	}
	s.images = nil
}

func (s *sim) misdiagnosed(image simImage, finding any) {
	v := fmt.Sprintf("remora check of %s: %v", image.origin, finding)
	s.violations = append(s.violations, v)
	fmt.Printf("seed %d: VIOLATION %s\n", s.seed, v)
}

// isAboutFiles reports whether a finding concerns the structure of the file system. The simulated
// owner writes random inodes and chunks, not a valid file system; TestCrashPointsOfGroups does.
func isAboutFiles(f check.Finding) bool {
	return slices.Contains([]string{"inode", "directory", "chunk", "counters"}, f.What) ||
		f.What == "metadata" && strings.HasPrefix(f.Where, "key ")
}
