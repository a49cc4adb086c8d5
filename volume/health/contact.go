package health

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume"
)

// LabelContact marks the ConfigMaps that hold a Contact.
const LabelContact = v1alpha1.Group + "/contact"

// Contact lists a node's CA and addresses. It is stored in a ConfigMap that only that node's plugin
// may write. Together, these ConfigMaps form the cluster's address book.
type Contact struct {
	Node      string
	Authority string // PEM certificate of the CA that signs for the node's processes
	Keeper    string // HOST:PORT of the keeper
	Plugin    string // HOST:PORT at which the plugin serves its report
	Pod       string // name of the plugin's pod
	// Blocked has the entries of Node.Blocked for which the node is cut off, as JSON. It is usually empty.
	Blocked string `json:"-"`
	// Stranded lists the node's volume.Stranded, as JSON. It is usually empty.
	Stranded string `json:"-"`
	// Proofs lists a volume.GrantProof for each rolled-back Volume that the node may not repair, as JSON.
	Proofs string `json:"-"`
}

// ContactName returns the name of a node's Contact ConfigMap.
func ContactName(node string) string { return "node." + node }

// ParseContact decodes a Contact from the name and data of its ConfigMap.
func ParseContact(name string, data map[string]string) Contact {
	return Contact{Node: strings.TrimPrefix(name, ContactName("")),
		Authority: data["authority"], Keeper: data["keeper"], Plugin: data["plugin"], Pod: data["pod"], Blocked: data["blocked"],
		Stranded: data["stranded"], Proofs: data["proofs"]}
}

// Data encodes the contact as ConfigMap data; see ParseContact.
func (c Contact) Data() map[string]string {
	data := map[string]string{"authority": c.Authority, "keeper": c.Keeper, "plugin": c.Plugin, "pod": c.Pod}
	for field, list := range map[string]string{"blocked": c.Blocked, "stranded": c.Stranded, "proofs": c.Proofs} {
		if list != "" {
			data[field] = list
		}
	}
	return data
}

// StrandedVolumes decodes Stranded.
func (c Contact) StrandedVolumes() (all []volume.Stranded) {
	_ = json.Unmarshal([]byte(c.Stranded), &all) // fails if the node has none
	return all
}

// PluginTenant is the tenant name in a node plugin's certificate. It is not a valid namespace name,
// so it cannot collide with a real tenant.
const PluginTenant = "node." + v1alpha1.Group

// ReasonUnreachable is the event reason for a pod whose sidecar cannot reach any keeper.
const ReasonUnreachable = "PeersUnreachable"

// EgressRule returns the NetworkPolicy rule that lets sidecars reach the keepers in a namespace.
func EgressRule(namespace string) string {
	return fmt.Sprintf("egress: [{to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %s}}}], "+
		"ports: [{protocol: TCP, port: %d}]}]", namespace, v1alpha1.PeerPort)
}
