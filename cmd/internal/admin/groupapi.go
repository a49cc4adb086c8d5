package admin

import (
	"fmt"
	"slices"
	"strings"

	groupv1 "github.com/kubernetes-csi/external-snapshotter/client/v8/apis/volumegroupsnapshot/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/cmd/internal/doctor"
)

// examineGroupAPI reports a cluster that accepts VolumeGroupSnapshots only in versions that the
// controller does not watch, so that they would wait forever.
func examineGroupAPI(served *metav1.APIGroupList) []doctor.Finding {
	want := groupv1.SchemeGroupVersion
	for _, group := range served.Groups {
		var versions []string
		for _, v := range group.Versions {
			versions = append(versions, v.Version)
		}
		if group.Name == want.Group && !slices.Contains(versions, want.Version) {
			return []doctor.Finding{{Level: doctor.Warns, About: "group snapshots",
				Text: fmt.Sprintf("the cluster serves %s only as %s, so VolumeGroupSnapshots of Remora's claims are never taken",
					want.Group, strings.Join(versions, ", ")),
				Fix: "upgrade to external-snapshotter 8.6 or newer, which serves " + want.Version +
					", or use Remora's own Snapshots (docs/backup/snapshots.md)"}}
		}
	}
	return nil
}
