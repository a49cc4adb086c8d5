package admin

import "github.com/remora-storage/remora/cmd/internal/doctor"

// bucketScrubs reports the volumes with lost packs, and those whose packs are not verified in time.
func (e *examination) bucketScrubs() {
	for _, o := range e.Volumes {
		for _, m := range o.Status.Members {
			scrub := e.Replica(o, m).BucketScrub
			if scrub == nil {
				continue
			}
			if text, fix := scrub.Problem(); text != "" {
				e.add(doctor.Warns, aboutVolume(o), text, fix)
				break
			}
		}
	}
}
