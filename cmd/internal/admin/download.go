package admin

import (
	"fmt"

	"github.com/remora-storage/remora/cmd/internal/doctor"
)

// downloads reports the progress of each lazy restore, and what slows or blocks it.
func (e *examination) downloads() {
	for _, o := range e.Volumes {
		d, node := e.Download(o)
		if d == nil {
			continue
		}
		level, fix := doctor.Fine, d.Problem.Fix()
		if d.Problem != "" {
			level = doctor.Warns
		}
		if d.Problem.Blocks() {
			fix += fmt.Sprintf("; for the error, see the event DownloadFailed: kubectl -n %s describe volumes.remora.dev %s",
				o.Namespace, o.Name)
		}
		e.add(level, aboutVolume(o), fmt.Sprintf("node %s is %v", node, d), fix)
	}
}
