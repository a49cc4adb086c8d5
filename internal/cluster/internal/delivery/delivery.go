// Package delivery defines how the controller hands keys and credentials to node plugins, which cannot read
// Secrets. FORMAT.md has the encoding.
//
//  1. A plugin publishes its public key, and any Requests, in a ConfigMap that no other node may write.
//  2. The controller writes a Delivery into another ConfigMap, which no node may write. It has what the
//     node's grants entitle it to, and the responses to the requests, encrypted for that public key.
//  3. The Delivery stays in the API server, so a node can reboot while the controller is down.
package delivery

import (
	"encoding/json"
	"fmt"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/recoverykey"
	"github.com/remora-storage/remora/volume"
)

// Kind is the kind of an Item.
type Kind string

// The controller delivers the first three kinds by itself, and the others on request.
const (
	Key         Kind = "key"     // the data of the Secret with a volume's key
	Share       Kind = "share"   // the node's share of that key, if it gets no Key
	Credentials Kind = "bucket"  // the variables in the Secret of a bucket
	SourceKey   Kind = "source"  // like Key, for the source of a restore
	Offer       Kind = "offered" // stores a new or lost key; the response is like Key, if the node is entitled
)

// Item identifies an entry or a request, as KIND/NAMESPACE/NAME. NAME is a volume's ID or a Secret's name.
type Item string

// Of returns the Item of a kind for an object.
func (k Kind) Of(namespace, name string) Item { return Item(string(k) + "/" + namespace + "/" + name) }

// Split is the inverse of Kind.Of.
func (i Item) Split() (_ Kind, namespace, name string) {
	kind, rest, _ := strings.Cut(string(i), "/")
	namespace, name, _ = strings.Cut(rest, "/")
	return Kind(kind), namespace, name
}

// Data is the data of a Secret, or a share in the field FieldShare.
type Data map[string][]byte

// FieldShare is the field of Data that holds a volumekey.Share.
const FieldShare = "share"

// Encrypt encrypts data for a recipient, and binds it to a node and an item.
func Encrypt(to recoverykey.Public, node string, item Item, data Data) ([]byte, error) {
	text, _ := json.Marshal(data) // plain data, so encoding cannot fail
	return to.Wrap(node, string(item), text)
}

// Decrypt is the inverse of Encrypt.
func Decrypt(key recoverykey.Private, node string, item Item, encrypted []byte) (data Data, _ error) {
	text, err := key.Unwrap(node, string(item), encrypted)
	if err != nil {
		return nil, fmt.Errorf("%s of node %s is encrypted for another recipient", item, node)
	}
	return data, json.Unmarshal(text, &data)
}

// Requests is what a node publishes.
type Requests struct {
	Recipient string           `json:"recipient"` // the node's public key
	Items     map[Item]Request `json:"items,omitempty"`
}

// Request asks for a SourceKey, or makes an Offer.
type Request struct {
	ID      string   `json:"id"`                // random; the response repeats it
	Volume  string   `json:"volume"`            // the name of the Volume that needs the key
	KeyID   string   `json:"keyID,omitempty"`   // of an Offer; empty for a new key
	Offer   []byte   `json:"offer,omitempty"`   // a key or a share, encrypted for the controller
	Wrapped [][]byte `json:"wrapped,omitempty"` // the SourceKey as the bucket has it
}

// Delivery is what the controller has for a node.
type Delivery struct {
	Recipient string `json:"recipient"` // the public key for which the entries are encrypted
	// Controller is the public key for offers, and Certificate that of the controller's client certificate.
	Controller  string         `json:"controller"`
	Certificate []byte         `json:"certificate"`
	Entries     map[Item]Entry `json:"entries,omitempty"`
}

// Outcome is the state of an Entry.
type Outcome string

// The outcomes. The controller keeps retrying a request until it is Present or Stored.
const (
	Present        Outcome = ""
	Stored         Outcome = "stored"     // like Present, and the offer has created the Secret
	Missing        Outcome = "missing"    // the Secret does not exist
	NotGranted     Outcome = "notGranted" // the controller may have yet to see the grant
	Refused        Outcome = "refused"    // a user must act
	ServiceFailure Outcome = "keyService" // the key service has failed
)

// Entry is a delivered item, or the response to a request.
type Entry struct {
	Outcome Outcome `json:"outcome,omitempty"`
	Message string  `json:"message,omitempty"`
	Request string  `json:"request,omitempty"` // the ID of the request
	Version string  `json:"version,omitempty"` // the resourceVersion of the Secret
	Data    []byte  `json:"data,omitempty"`    // encrypted for the node
}

// Succeeded reports whether the Secret exists, and the request, if any, was allowed.
func (e Entry) Succeeded() bool { return e.Outcome == Present || e.Outcome == Stored }

// LabelRequests marks the ConfigMaps that hold Requests.
const LabelRequests = v1alpha1.Group + "/requests"

// RequestsName returns the name of the ConfigMap with a node's Requests.
func RequestsName(node string) string { return "requests." + node }

// Name returns the name of the ConfigMap with a node's Delivery. That has the label volume.NodeLabel.
func Name(node string) string { return "delivery." + node }

// field is the key of the JSON in both ConfigMaps. It ends with the format's version.
const field = "v1"

// ConfigMap encodes the requests of a node.
func (r Requests) ConfigMap(namespace, node string) *corev1.ConfigMap {
	return encode(namespace, RequestsName(node), LabelRequests, r)
}

// ConfigMap encodes the delivery for a node.
func (d Delivery) ConfigMap(namespace, node string) *corev1.ConfigMap {
	return encode(namespace, Name(node), volume.NodeLabel(node), d)
}

func encode[T Requests | Delivery](namespace, name, label string, content T) *corev1.ConfigMap {
	text, _ := json.Marshal(content) // plain data, so encoding cannot fail
	return &corev1.ConfigMap{Data: map[string]string{field: string(text)},
		Namespace: namespace, Name: name, Labels: map[string]string{label: ""}}
}

// Parse decodes a ConfigMap. A corrupt one is empty, because its writer can always replace it.
func Parse[T Requests | Delivery](m *corev1.ConfigMap) (content T) {
	if json.Unmarshal([]byte(m.Data[field]), &content) != nil {
		return *new(T)
	}
	return content
}

// AzureKey is the variable with the key of an Azure storage account.
const AzureKey = "AZURE_STORAGE_KEY"

// IsCredential reports whether a field of a bucket's Secret is delivered.
func IsCredential(name string) bool { return strings.HasPrefix(name, "AWS_") || name == AzureKey }
