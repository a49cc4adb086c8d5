// Package variant describes how a test cluster differs from the default one, and derives its
// addresses. `cluster up` records the variant, and later commands and the tests read it.
package variant

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
)

// Variant is the configuration of a test cluster. The zero value is the default cluster.
type Variant struct {
	// Strict adds the restrictions of a hardened cluster.
	Strict bool `json:"strict"`
	// IPv6 gives nodes, pods and Services only IPv6 addresses.
	IPv6 bool `json:"ipv6"`
	// Kubernetes is a directory with the server and node binaries of another release, or "".
	Kubernetes string `json:"kubernetes"`
}

// file is in a directory that `cluster down` removes.
func file(state string) string { return filepath.Join(state, "run", "variant.json") }

// Read returns the variant of the cluster in a state directory.
func Read(state string) (v Variant, _ error) {
	text, err := os.ReadFile(file(state))
	if errors.Is(err, fs.ErrNotExist) {
		return v, nil
	} else if err != nil {
		return v, err
	}
	return v, json.Unmarshal(text, &v)
}

// Write records v in a state directory.
func (v Variant) Write(state string) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return os.WriteFile(file(state), text, 0o644)
}

// Network holds the addresses of a cluster. They exist only in network namespaces on this host, and
// no packets are forwarded outside the host.
type Network struct {
	// Host is the address on the bridge, at which the control plane listens.
	Host string
	// PrefixLength is that of the bridge's subnet, such as "/24".
	PrefixLength string
	// Pods and Services are CIDR ranges. FirstService belongs to the API server.
	Pods, Services, FirstService string

	node, podsOf string // formats for a node's number
}

// Network returns the addresses of the variant.
func (v Variant) Network() Network {
	if v.IPv6 {
		return Network{Host: "fd00:250::1", PrefixLength: "/64", Pods: "fd00:251::/48", Services: "fd00:252::/112",
			FirstService: "fd00:252::1", node: "fd00:250::1%d", podsOf: "fd00:251:0:%d::/64"}
	}
	return Network{Host: "10.250.0.1", PrefixLength: "/24", Pods: "10.251.0.0/16", Services: "10.252.0.0/16",
		FirstService: "10.252.0.1", node: "10.250.0.1%d", podsOf: "10.251.%d.0/24"}
}

// Node returns the address of a node.
func (n Network) Node(number int) string { return fmt.Sprintf(n.node, number) }

// PodsOf returns the CIDR range of a node's pods.
func (n Network) PodsOf(number int) string { return fmt.Sprintf(n.podsOf, number) }

// Registry returns the address of the strict cluster's image registry.
func (n Network) Registry() string { return net.JoinHostPort(n.Host, "5000") }

// RegistryAuth returns the file with the registry's credentials, in the format of Docker's config.json.
func RegistryAuth(state string) string { return filepath.Join(state, "registry", "auth.json") }
