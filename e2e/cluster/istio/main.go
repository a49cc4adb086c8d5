// Command istio serves Istio's sidecar injection webhook, without the rest of istiod.
//
//	istio ADDRESS DIRECTORY
//
// The directory holds tls.crt and tls.key, and the keys of the ConfigMaps in Istio's chart as files:
// config and values from istio-sidecar-injector, and mesh from istio.
package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"istio.io/istio/pilot/pkg/features"
	"istio.io/istio/pilot/pkg/model"
	"istio.io/istio/pkg/config/mesh"
	"istio.io/istio/pkg/config/mesh/meshwatcher"
	"istio.io/istio/pkg/kube/inject"
)

func main() {
	fmt.Fprintln(os.Stderr, "istio:", run(os.Args[1:]))
	os.Exit(1)
}

func run(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: istio ADDRESS DIRECTORY")
	}
	file := func(name string) string { return filepath.Join(args[1], name) }
	config, err := mesh.ReadMeshConfig(file("mesh"))
	if err != nil {
		return err
	}
	templates, err := inject.NewFileWatcher(file("config"), file("values"))
	if err != nil {
		return err
	}
	// The other modes read the nodes' versions through istiod's Kubernetes clients.
	features.EnableNativeSidecars = features.NativeSidecarModeDisabled
	env := model.NewEnvironment()
	env.Watcher = meshwatcher.NewTestWatcher(config)
	mux := http.NewServeMux()
	if _, err := inject.NewWebhook(inject.WebhookParameters{Watcher: templates, Env: env, Mux: mux}); err != nil {
		return err
	}
	return http.ListenAndServeTLS(args[0], file("tls.crt"), file("tls.key"), mux)
}
