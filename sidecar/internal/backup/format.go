package backup

import (
	"os"
	"strconv"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// mayPage reports whether every replica of a volume can read a paged manifest.
func (s *Service) mayPage(volume string) bool {
	if s.cfg.Relay != nil {
		return s.cfg.Cluster.Assigned(volume).Format >= v1alpha1.FormatPaged
	}
	content, _ := os.ReadFile(s.cfg.FormatFile) // without a valid file, the other replicas may be of any release
	format, _ := strconv.Atoi(string(content))
	return format >= v1alpha1.FormatPaged
}
