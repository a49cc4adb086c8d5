package health

import (
	"fmt"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// LabelContact is on the ConfigMaps that hold a Contact.
const LabelContact = v1alpha1.Group + "/contact"

// Contact is a node's entry in the address book: a ConfigMap that only that node's plugin may write.
type Contact struct {
	Node      string
	Authority string // PEM: what signs the certificates of its processes
	Keeper    string // HOST:PORT
	Plugin    string // HOST:PORT of its report
	Pod       string // of the plugin
}

// ContactName is the name of a node's ConfigMap.
func ContactName(node string) string { return "node." + node }

// ParseContact reads one from the name and data of a ConfigMap.
func ParseContact(name string, data map[string]string) Contact {
	return Contact{Node: strings.TrimPrefix(name, ContactName("")),
		Authority: data["authority"], Keeper: data["keeper"], Plugin: data["plugin"], Pod: data["pod"]}
}

// Data is what ParseContact reads.
func (c Contact) Data() map[string]string {
	return map[string]string{"authority": c.Authority, "keeper": c.Keeper, "plugin": c.Plugin, "pod": c.Pod}
}

// PluginTenant is the tenant in the certificate of a plugin's report. No namespace has such a name.
const PluginTenant = "node." + v1alpha1.Group

// ReasonUnreachable is that of the event of a pod whose sidecar reaches no keeper.
const ReasonUnreachable = "PeersUnreachable"

// EgressRule is what a NetworkPolicy needs for sidecars to reach the keepers in a namespace.
func EgressRule(namespace string) string {
	return fmt.Sprintf("egress: [{to: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %s}}}], "+
		"ports: [{protocol: TCP, port: %d}]}]", namespace, v1alpha1.PeerPort)
}
