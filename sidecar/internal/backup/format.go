package backup

import "github.com/remora-storage/remora/api/v1alpha1"

// mayPage reports whether every replica of a volume can read a paged manifest.
func (s *Service) mayPage(volume string) bool {
	return s.cfg.Relay == nil || s.cfg.Cluster.Assigned(volume).Format >= v1alpha1.FormatPaged
}
