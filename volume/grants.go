package volume

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"slices"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// A node may change a Volume that names it, or whose status.grants lists it. An admission policy enforces
// that. A Volume that a node creates is only a proposal, which no other component acts on until the controller
// has accepted it.

// ReasonNotGranted is the reason of the event for a pod whose node waits for a grant.
const ReasonNotGranted = "NotGranted"

// Named returns the nodes of a volume's replicas and clients, sorted.
func Named(o *v1alpha1.VolumeObject) []string {
	nodes := Concerned(o)
	for _, c := range o.Status.Clients {
		nodes = append(nodes, c.Node)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// Granted reports whether a node may change a Volume.
func Granted(o *v1alpha1.VolumeObject, node string) bool {
	return !Proposed(o) && (slices.Contains(o.Status.Grants.Nodes, node) || slices.Contains(Named(o), node))
}

// Proposed reports whether a node has created the object, and the controller has yet to accept it.
func Proposed(o *v1alpha1.VolumeObject) bool { return o.Status.ProposedBy != "" }

// KeyNodes returns the nodes that need a volume's key, because they store its content or are about to.
func KeyNodes(o *v1alpha1.VolumeObject) []string {
	st := &o.Status
	nodes := slices.DeleteFunc(append([]string{st.AssignedNode}, st.Nodes...), func(node string) bool {
		return node == "" || node == st.Witness
	})
	for _, m := range st.Members {
		if !m.Witness {
			nodes = append(nodes, m.Node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// GrantProof is the signed grants of a volume, as a node has them in its ledger.
type GrantProof struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	ID        string `json:"id"`
	v1alpha1.Grants
}

// ProofOf returns the GrantProof in an object.
func ProofOf(o *v1alpha1.VolumeObject) GrantProof {
	return GrantProof{Namespace: o.Namespace, Name: o.Name, ID: o.ID(), Grants: o.Status.Grants}
}

// GrantKey is the controller's secret for signing grants.
type GrantKey []byte

// Sign returns the signature for a GrantProof.
func (k GrantKey) Sign(p GrantProof) string {
	p.Signature = ""
	mac := hmac.New(sha256.New, k)
	_ = json.NewEncoder(mac).Encode(p) // plain data, so encoding cannot fail
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

// Proves reports whether the controller has signed a GrantProof that lists a node.
func (k GrantKey) Proves(p GrantProof, node string) bool {
	return slices.Contains(p.Nodes, node) && hmac.Equal([]byte(p.Signature), []byte(k.Sign(p)))
}
