package workflows

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/telemetry"
	"github.com/remora-storage/remora/webhook/spec"
)

// world has one volume, whose pod "old" runs on node a.
type world struct {
	*Observer
	t      *testing.T
	spans  *telemetry.Recorder
	file   string
	status *v1alpha1.VolumeObjectStatus
	state  rules.State
	lost   time.Time
}

func at(second int64) time.Time { return time.Unix(1000+second, 0) }

func newWorld(t *testing.T) *world {
	o := &v1alpha1.VolumeObject{Status: v1alpha1.VolumeObjectStatus{ID: "v", Phase: v1alpha1.VolumeReady, OwnerUID: "old", OwnerNode: "a"}}
	w := &world{Observer: New(), t: t, file: filepath.Join(t.TempDir(), "spans"), status: &o.Status,
		state: rules.State{Volumes: []*v1alpha1.VolumeObject{o}, Nodes: map[string]rules.Node{"a": {Renewed: at(0)}}}}
	var err error
	w.spans, err = telemetry.New(telemetry.Config{Service: "s", Endpoint: "file:" + w.file, Now: telemetry.Now})
	require.NoError(t, err)
	return w
}

func (w *world) pass(second int64) {
	w.state.Now = at(second)
	w.Pass(w.spans, &w.state, nil, func(string) time.Time { return w.lost })
}

func (w *world) pod(second int64, uid types.UID, deleted bool, reached corev1.PodConditionType) {
	w.Pod(&corev1.Pod{
		UID: uid, CreationTimestamp: metav1.NewTime(at(second)), Annotations: map[string]string{spec.KeyStatus: "{}"},
		Status: corev1.PodStatus{Phase: corev1.PodPending, Conditions: []corev1.PodCondition{{Type: reached, Status: corev1.ConditionTrue}}},
	}, deleted, at(second))
}

// recorded returns the spans of a workflow as "NAME START-END", and checks that nothing is left in
// the observer.
func (w *world) recorded(of telemetry.Workflow) (spans []string) {
	require.NoError(w.t, w.spans.Close(w.t.Context()))
	assert.Zero(w.t, len(w.starts)+len(w.failovers)+len(w.rebuilds))
	text, err := os.ReadFile(w.file)
	require.NoError(w.t, err)
	pattern := regexp.MustCompile(of.TraceID().String() + `[^{}]*"name":"(.*?)".*?Nano":"10(..).*?Nano":"10(..)`)
	for _, m := range pattern.FindAllSubmatch(text, -1) {
		spans = append(spans, fmt.Sprintf("%s %s-%s", m[1], m[2], m[3]))
	}
	return spans
}

func TestFailover(t *testing.T) {
	w := newWorld(t)
	w.status.Avoid = []string{"a"}
	w.pass(12)
	w.lost = at(20)
	w.pass(20)
	w.pod(21, "old", true, "")
	w.pod(22, "new", false, "")
	w.pod(23, "new", false, corev1.PodScheduled)
	w.status.OwnerUID, w.status.OwnerNode = "new", "b"
	w.pod(25, "new", false, corev1.PodReadyToStartContainers)
	w.pod(26, "new", false, corev1.PodInitialized)
	w.pass(89) // a slow image pull must not end the trace
	w.pod(90, "new", false, corev1.PodReady)
	w.pass(91)
	assert.ElementsMatch(t, []string{"failover 00-90", "failover.detect 00-20", "failover.decide 20-21", "pod.create 21-22",
		"pod.schedule 22-23", "pod.sandbox 23-25", "pod.init 25-26", "pod.containers 26-90"}, w.recorded(telemetry.Failover("old")))
}

func TestNodeRecoversBeforeTheFailover(t *testing.T) {
	w := newWorld(t)
	w.status.Avoid = []string{"a"}
	w.pass(12)
	w.status.Avoid = nil
	w.pass(13)
	assert.Empty(t, w.recorded(telemetry.Failover("old")))
}

// A restore of etcd can remove a volume's owner, and the nodes then report the same owner again.
func TestFailoverOfAVolumeThatLosesItsOwner(t *testing.T) {
	w := newWorld(t)
	w.status.Avoid = []string{"a"}
	for i, owner := range []string{"old", "", "old", ""} {
		w.status.OwnerUID = owner
		w.pass(12 + int64(i))
	}
	w.pod(21, "old", true, "")
	w.status.OwnerUID, w.status.OwnerNode = "new", "b"
	w.pod(22, "new", false, "")
	w.pod(30, "new", false, corev1.PodReady)
	w.pass(31)
	assert.Contains(t, w.recorded(telemetry.Failover("old")), "failover 00-30")
}

func TestPodThatIsNeverScheduled(t *testing.T) {
	w := newWorld(t)
	w.pod(1, "new", false, "")
	w.pod(9, "new", true, "")
	w.pass(10)
	assert.ElementsMatch(t, []string{"pod.start 01-09", "pod.schedule 01-09"}, w.recorded(telemetry.PodStart("new")))
}

func TestRebuild(t *testing.T) {
	w := newWorld(t)
	w.status.Nodes = []string{"b"}
	w.pass(1)
	w.status.Members = []v1alpha1.Member{{Replica: "r", Node: "b", Role: v1alpha1.RoleLearner}}
	w.pass(2)
	w.status.Members[0].Filled = true
	w.pass(7)
	w.status.Members[0].Role = v1alpha1.RoleVoter
	w.pass(8)
	w.pass(9)
	assert.ElementsMatch(t, []string{"rebuild 01-08", "rebuild.join 01-02", "rebuild.promote 07-08"}, w.recorded(telemetry.Rebuild("r")))
}
