//go:build kube

package kube

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// TestUpgradeDuringOperations lets the last release begin a revert, a clone and a demotion, which wait for
// their uploads. After the upgrade, each must be shown in the same way, and finish.
func TestUpgradeDuringOperations(t *testing.T) {
	s, install := newReleasedSpace(t)
	b := newBackup(t)
	install()
	s.backedClass(b, "keepFor: 0s, ship: 1h, standby: {},")
	class := s.storageClass("backed", "parameters: {class: "+s.name+"}")
	sums := map[string]string{}
	for _, name := range []string{"reverted", "source", "demoted"} {
		s.apply(claim(name, class, "512Mi"))
		s.mount(name)
		sums[name] = s.writeRandom(name, "/data/file", 4)
		s.until("the fence of "+name, func() bool { return s.object(s.bound(name)).Status.Standby.ActiveToken != "" })
	}
	s.mustRemora("snapshot", "create", "reverted", "--name", "monday")
	b.intercept.Store(new(func(w http.ResponseWriter, r *http.Request, bucket http.Handler) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead && strings.Contains(r.URL.Path, "/pack/") {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else {
			bucket.ServeHTTP(w, r)
		}
	}))
	s.writeRandom("reverted", "/data/file", 4)
	sums["clone"], sums["demoted"] = s.writeRandom("source", "/data/file", 4), s.writeRandom("demoted", "/data/file", 4)
	s.kubectl("delete", "pods", "--all")

	s.kubectl("annotate", "pvc", "reverted", v1alpha1.AnnotationRevert+"=monday/1")
	s.apply(fromClaim(claim("clone", class, "512Mi"), "source"))
	s.until("the demotion to begin", func() bool {
		o := s.object(s.bound("demoted"))
		if o.Status.Standby.Role == v1alpha1.SiteActive && o.Annotations[v1alpha1.AnnotationStandby] == "" {
			request := volume.SiteRequest{Action: volume.Demote, Generation: o.Status.Generation}
			s.kubectl("annotate", "volumes.remora.dev", o.Name, v1alpha1.AnnotationStandby+"="+request.String())
		}
		return o.Status.Standby.Role == v1alpha1.SiteDemoting
	})
	s.until("three uploads", func() bool { return strings.Count(s.kubectl("get", "snapshots.remora.dev"), "Uploading") == 3 })

	require.NoError(t, s.k.install(t.Context(), "self-signed"))
	for name, want := range map[string]string{s.bound("reverted"): "Revert (monday): Saving, step 2/4",
		"pvc-" + string(s.claim("clone").UID): "/source): Saving, step 2/3", s.bound("demoted"): "Demote: Saving, step 1/1"} {
		s.until(want, func() bool { return strings.Contains(s.object(name).Status.Operation.String(), want) })
		require.Contains(t, s.mustRemora("status", name), want)
	}
	b.intercept.Store(nil)
	s.awaitRevert(s.bound("reverted"), v1alpha1.RevertSucceeded)
	s.until("the demotion", func() bool { return s.object(s.bound("demoted")).Status.Standby.Role == v1alpha1.SiteStandby })
	s.mustRemora("standby", "promote", "demoted")
	for _, name := range []string{"reverted", "clone", "demoted"} {
		s.mount(name)
		require.Equal(t, sums[name], s.readDirect(name, "/data/file"), name)
		s.until("no operation on "+name, func() bool { return s.object(s.bound(name)).Status.Operation.Kind == "" })
	}
	s.requireKindsReady()
	s.requireReleasedWebhookAdmits()
}

// requireKindsReady checks kubectl wait on each kind, including a Snapshot that the release has stored.
func (s *space) requireKindsReady() {
	s.apply(`{apiVersion: remora.dev/v1alpha1, kind: SnapshotSchedule, metadata: {name: nightly},
  spec: {volumes: [clone], schedule: "@daily", keep: {last: 1}}}`)
	name := "volumes.remora.dev/" + s.bound("clone")
	s.kubectl("patch", name, "--type=merge", "-p", `{"spec":{"keepFor":"1s"}}`)
	s.patchAsController(name, `{"status":{"future":"kept"}}`)
	s.kubectl("wait", "--for=condition=Ready", "--timeout=2m", name, "snapshots.remora.dev/monday", "snapshotschedule/nightly",
		"volumeclass/"+s.name)
	s.kubectl("delete", "pod", "clone")
	s.mount("clone") // the node plugin updates the Volume
	o := s.object(s.bound("clone"))
	require.Equal(s.t, o.Generation, o.Status.ObservedGeneration)
	require.Equal(s.t, "kept", s.kubectl("get", name, "-o", "jsonpath={.status.future}"))
}

// patchAsController changes the status of a Volume, which the controller may update but not patch.
func (s *space) patchAsController(name, patch string) {
	s.kubectl("patch", name, "--type=merge", "-p", patch, "--as-group=system:masters",
		"--as=system:serviceaccount:remora-system:remora-controller")
}

// requireReleasedWebhookAdmits rolls only the webhook back. It must accept a class with the current status.
func (s *space) requireReleasedWebhookAdmits() {
	s.kubectl("-n", "remora-system", "set", "image", "deployment/remora-webhook", "webhook="+releasedImage)
	s.kubectl("-n", "remora-system", "rollout", "status", "deployment/remora-webhook", "--timeout=3m")
	s.kubectl("annotate", "volumeclass", s.name, "example.com/checked=true")
}
