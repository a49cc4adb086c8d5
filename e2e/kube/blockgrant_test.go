//go:build kube

package kube

import (
	"context"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

var asksForBlock = regexp.MustCompile(`(?i)mode: block|remora-block`)

// blockUsers counts the running tests for which the built-in classes have an object.
var blockUsers struct {
	sync.Mutex
	count int
}

// allowBlockIn lets all test namespaces create block volumes of a class. It fails with the CRD of an earlier
// release, which needs no grant.
func (s *space) allowBlockIn(class string) {
	plugin := filepath.Join(s.k.root, "bin", "kubectl-remora")
	if _, err := s.k.runProgram(s.t.Context(), plugin, "", "class", "allow-block", class, "e2e-*"); err != nil {
		s.t.Log(err)
	}
}

// allowBlock calls allowBlockIn for the classes that tests share, until the test ends.
func (s *space) allowBlock() {
	blockUsers.Lock()
	defer blockUsers.Unlock()
	if blockUsers.count++; blockUsers.count == 1 {
		for _, class := range []string{"default", "replicated", singleClass} {
			s.allowBlockIn(class)
		}
	}
	s.t.Cleanup(func() {
		blockUsers.Lock()
		defer blockUsers.Unlock()
		if blockUsers.count--; blockUsers.count == 0 { // the test may have removed Remora, and the classes with it
			_, _ = s.k.run(context.WithoutCancel(s.t.Context()), "", "delete", "volumeclass", "default", "replicated", "--ignore-not-found")
		}
	})
}

// TestBlockNeedsAGrant starts pods with a block-backed volume and a raw device, before and after the grant.
func TestBlockNeedsAGrant(t *testing.T) {
	parallel(t)
	s := newSpace(t)
	s.class(s.name, "{replicas: 1}")
	require.NoError(t, s.patchClass(`{"blockNamespaces":null}`))
	class := s.storageClass("own", "parameters: {class: "+s.name+"}")
	s.apply(raw(claim("disk", class, "64Mi")))
	s.apply(withClass(withFS(barePod("p", annotated("data"), "", idleContainer()), "ext4", "64Mi"), s.name))
	fix := "kubectl remora class allow-block " + s.name + " " + s.name
	s.awaitEvent("disk", "ProvisioningFailed", fix)
	s.awaitEvent("p", "VolumeRefused", fix)
	require.Empty(t, s.kubectl("get", "volumes.remora.dev", "-o=name"))

	s.mustRemora(strings.Fields(fix)[2:]...)
	s.bound("disk")
	s.ready("p")
	require.NoError(t, s.patchClass(`{"blockNamespaces":null}`))
	s.kubectl("delete", "pod", "p")
	s.apply(withClass(withFS(barePod("p", annotated("data"), "", idleContainer()), "ext4", "64Mi"), s.name))
	s.ready("p") // an existing volume needs no grant
}
