package standbys

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/volume"
)

func TestCommonTime(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(1e9+second, 0).UTC() }
	covering := func(seconds ...int64) *v1alpha1.VolumeObject {
		o := &v1alpha1.VolumeObject{}
		s := &o.Status.Standby
		s.Role = v1alpha1.SiteStandby
		for w := range slices.Chunk(seconds, 2) {
			s.Windows = append(s.Windows, v1alpha1.RecoveryWindow{From: metav1.NewMicroTime(at(w[0])), Until: metav1.NewMicroTime(at(w[1]))})
		}
		return o
	}
	promoted := covering()
	promoted.Status.Standby.Role = v1alpha1.SiteActive
	promoted.Status.Standby.Request = volume.SiteRequest{Action: volume.ForcePromote, At: at(7)}.String()
	for name, c := range map[string]struct {
		a, b    *v1alpha1.VolumeObject
		want    int64
		refusal string
	}{
		"the earlier end":             {a: covering(0, 50), b: covering(10, 45), want: 45},
		"one ends in the other's gap": {a: covering(0, 30, 48, 50), b: covering(10, 45), want: 30},
		"an interrupted command":      {a: covering(0, 50), b: promoted, want: 7},
		"an earlier promotion":        {a: covering(0, 21607), b: promoted, refusal: "discards 6h0m0s"},
		"the same, listed first":      {a: promoted, b: covering(0, 21607), refusal: "discards 6h0m0s"},
		"no overlap":                  {a: covering(0, 5), b: covering(10, 45), refusal: "no recent time in common"},
		"one is far behind":           {a: covering(0, 5), b: covering(0, 600), refusal: "discards 9m55s"},
	} {
		got, err := commonTime([]*v1alpha1.VolumeObject{c.a, c.b})
		if c.refusal != "" {
			require.ErrorContains(t, err, c.refusal, name)
			continue
		}
		require.NoError(t, err, name)
		require.Equal(t, at(c.want), got, name)
	}
}

func TestADemotedClaimLosesWritesOnlyWithATime(t *testing.T) {
	var out strings.Builder
	o := &v1alpha1.VolumeObject{Name: "data"}
	o.Status.Standby.Role, o.Status.Standby.ActiveState = v1alpha1.SiteStandby, "released"
	for _, at := range []time.Time{{}, time.Unix(1e9, 0)} {
		_, err := announceLoss(&admin.Cluster{Out: &out}, []*v1alpha1.VolumeObject{o}, at)
		require.NoError(t, err)
		require.Equal(t, !at.IsZero(), strings.Contains(out.String(), "data: writes after 2001-09-09T01:46:40Z"))
	}
}
