package spec

import "github.com/remora-storage/remora/api/v1alpha1"

// setRestore sets whether a restore downloads all content before the mount.
func (c *Class) setRestore(policy v1alpha1.RestorePolicy) []Problem {
	if policy != "" && policy != v1alpha1.RestoreLazy && policy != v1alpha1.RestoreFull {
		return []Problem{{Key: "spec.restore", Value: string(policy), HasValue: true, What: "is not a restore policy",
			Allowed: "lazy, full", Fix: "use full to make pods wait for the download, or remove it"}}
	}
	c.FullRestore = policy == v1alpha1.RestoreFull
	return nil
}
