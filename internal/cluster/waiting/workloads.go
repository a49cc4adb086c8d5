package waiting

import (
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/remora-storage/remora/internal/finding"
	"github.com/remora-storage/remora/webhook/spec"
)

// A controller passes on the API server's rejection of a pod as text only.
var (
	denied = regexp.MustCompile(`(?s)(?:admission webhook "[^"]*remora\.dev"|ValidatingAdmissionPolicy '[^']*remora\.dev')` +
		`.*? denied (?:the )?request: *(.*)`)
	unreachable  = regexp.MustCompile(`failed calling webhook "[^"]*remora\.dev".*`)
	sidecarQuota = regexp.MustCompile(`failed quota: .*must specify .* for: (?:[^;]*,)?remora\b.*`)
	podSecurity  = regexp.MustCompile(`violates PodSecurity .*"remora(?:-[a-z]+)?".*`)
)

// Rejected reports whether an event records that Remora kept a controller from creating a pod.
func Rejected(e *corev1.Event) bool { return rejection(e, "") != nil }

func rejection(e *corev1.Event, system string) *cause {
	if !strings.Contains(e.Message, "remora") || e.InvolvedObject.Kind == "Pod" {
		return nil
	}
	if m := denied.FindStringSubmatch(e.Message); m != nil {
		return fromMessage(finding.Stops, "Remora rejects them: "+m[1], "correct the pod template; see docs/use/annotations.md")
	}
	if text := unreachable.FindString(e.Message); text != "" {
		return stops("see why: kubectl -n "+system+" describe pods -l "+labelName+"=remora-webhook; "+
			"pods that have only claims of other drivers can be labeled "+spec.KeyInject+"=false", "%s", text)
	}
	if text := sidecarQuota.FindString(e.Message); text != "" {
		return stops("set sidecar.resources in the VolumeClass, or add a LimitRange with defaults to the namespace",
			"the sidecar lacks resources that a quota requires: %s", text)
	}
	if text := podSecurity.FindString(e.Message); text != "" {
		return stops("use the node plugin, or allow privileged pods in the namespace (docs/operate/privileged.md)", "the sidecar %s", text)
	}
	return nil
}

// workloads reports the workloads whose pods are rejected. A built-in controller retries at intervals of
// up to 17 minutes, so its event counts for as long as the workload lacks pods and has created none
// since.
func (d *diagnosis) workloads() {
	seen, created := map[types.UID]bool{}, d.lastCreations()
	for _, e := range d.Warnings {
		of := e.InvolvedObject
		if seen[of.UID] || !Rejected(e) || e.Namespace != of.Namespace {
			continue
		}
		seen[of.UID] = true
		own := func(other *corev1.Event) bool { return other.Namespace == e.Namespace }
		last := d.events[of.UID][slices.IndexFunc(d.events[of.UID], own)]
		missing, builtIn := d.MissingPods[of.UID]
		current := missing > 0 || !builtIn && !isBuiltIn(of) && d.Now.Sub(lastSeen(last)) <= nodeEventLifetime
		if current && !created[of.UID].After(lastSeen(last)) {
			c := rejection(last, d.OwnNamespace).prefixed("cannot create its pods: ")
			d.report(strings.ToLower(of.Kind)+" "+of.Namespace+"/"+of.Name, c)
		}
	}
}

// lastCreations returns when each workload created its newest injected pod. Other pods prove
// nothing, because a workload may have several templates, of which only some use Remora.
func (d *diagnosis) lastCreations() map[types.UID]time.Time {
	created := map[types.UID]time.Time{}
	for _, pod := range d.Pods {
		if owner := metav1.GetControllerOfNoCopy(pod); owner != nil && pod.CreationTimestamp.After(created[owner.UID]) {
			created[owner.UID] = pod.CreationTimestamp.Time
		}
	}
	return created
}

// isBuiltIn reports whether Objects.MissingPods covers the kind of a workload.
func isBuiltIn(o corev1.ObjectReference) bool {
	return o.APIVersion == "apps/v1" || o.APIVersion == "batch/v1" && o.Kind == "Job"
}
