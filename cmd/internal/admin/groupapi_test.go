package admin

import (
	"testing"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestAnOutdatedGroupAPIIsReported(t *testing.T) {
	served := &metav1.APIGroupList{Groups: []metav1.APIGroup{{Name: "apps"}}}
	require.Empty(t, examineGroupAPI(served))
	served.Groups = append(served.Groups, metav1.APIGroup{Name: "groupsnapshot.storage.k8s.io",
		Versions: []metav1.GroupVersionForDiscovery{{Version: "v1beta2"}}})
	require.Contains(t, examineGroupAPI(served)[0].Text, "only as v1beta2")
	served.Groups[1].Versions = append(served.Groups[1].Versions, metav1.GroupVersionForDiscovery{Version: "v1"})
	require.Empty(t, examineGroupAPI(served))
}
