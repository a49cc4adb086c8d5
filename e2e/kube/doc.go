// Package kube tests Remora as a black box in a real Kubernetes cluster. The tests use kubectl and
// a node agent: a privileged pod on every node (the DaemonSet "hands") that kills processes and
// reads mount tables. Each test runs in its own namespace, represented by the type space.
//
// A test that disturbs neither nodes nor the installation, and measures nothing, starts with a call
// of parallel. The others run one at a time, and restore what they have changed.
//
// `make e2e` runs the tests on the cluster of `make cluster`. If KUBECONFIG is set, they run on
// that cluster, whose nodes must already have the images (see
// docs/develop/testing.md#the-test-cluster).
//
//	go test -tags kube ./e2e/kube -v -run TestStatefulSet
package kube
