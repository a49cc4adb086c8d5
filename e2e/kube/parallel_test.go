//go:build kube

package kube

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// parallelTests counts the tests that share the cluster right now. Go starts parallel tests only
// after the last serial one, so whoever acts while the count is positive is a parallel test.
var parallelTests atomic.Int32

// parallel lets a test share the cluster with others. Such a test gives its cluster-scoped objects
// unique names, and looks only for its own objects in doctor's output. Node faults and changes to
// the installation fail until the test ends.
func parallel(t *testing.T) {
	t.Parallel()
	parallelTests.Add(1)
	t.Cleanup(func() { parallelTests.Add(-1) })
	if here.own {
		(&space{t: t, k: here}).waitForHealthyCluster()
	}
}

var errNotExclusive = errors.New("this would disturb other tests; remove the call of parallel from this test")

// exclusive returns an error unless the calling test has the cluster to itself.
func exclusive(action string) error {
	if parallelTests.Load() > 0 {
		return fmt.Errorf("%s: %w", action, errNotExclusive)
	}
	return nil
}

// checkKubectl refuses a parallel test the kubectl commands that change nodes or the installation.
func checkKubectl(args []string) error {
	has := func(words string) bool {
		return slices.ContainsFunc(strings.Fields(words), func(word string) bool { return slices.Contains(args, word) })
	}
	if has("get logs describe") || has("secret") || !has("remora-system node nodes crd -k drain cordon uncordon taint evacuate") {
		return nil
	}
	return exclusive("kubectl " + strings.Join(args, " "))
}

// TestParallelTestsAreConfined tries one harmless action of each kind that needs a serial test.
func TestParallelTestsAreConfined(t *testing.T) {
	parallel(t)
	s := &space{t: t, k: here, name: "remora-system"}
	_, rollout := s.try("rollout", "status", "deployment/remora-webhook")
	_, uncordon := here.run(t.Context(), "", "uncordon", "--dry-run=client", s.someNode())
	for _, err := range []error{rollout, uncordon, here.cluster(t.Context(), "env"), here.install(t.Context(), "self-signed")} {
		if !errors.Is(err, errNotExclusive) {
			t.Errorf("got %v, want %v", err, errNotExclusive)
		}
	}
}
