// Package claims decides what the controller does for PersistentVolumeClaims. Like package rules, it
// has no I/O and no clock. It also has no memory: each call takes at most one step for each claim
// and PersistentVolume (PV), and derives that step from the objects alone, so the controller may stop
// after any write.
//
//	provision.go  a new claim gets a Volume, and then a PV
//	source.go     with a dataSource, the PV waits until the Volume has its data
//	adopted.go    after the loss of etcd, a claim gets the Volume that its name had
//	bound.go      a Volume is assigned to the claim that its PV is bound to
//	imports.go    a PV that is bound in another namespace gets a copy of its Volume there
//	expand.go     a claim's request grows its Volume
//	requests.go   annotations grow a Volume without a claim, or bind it to one
//	budget.go     new and larger volumes need a reservation in their namespace's budget first
//	attributes.go a claim's VolumeAttributesClass sets the I/O limits of its Volume
//	reclaim.go    a released PV deletes its Volume, and then itself
//	capacity.go   the scheduler learns which nodes have space
//	pods.go       pods that have a claim but no sidecar are replaced
package claims

import (
	"fmt"
	"sync"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/pvc"
	"github.com/remora-storage/remora/webhook/spec"
)

// State is the observed state of a cluster, including the objects that relate to claims.
type State struct {
	*rules.State
	Claims         []*corev1.PersistentVolumeClaim // of all drivers
	PVs            []*corev1.PersistentVolume      // of pvc.Driver
	StorageClasses []*storagev1.StorageClass       // of pvc.Driver
	Capacities     []*storagev1.CSIStorageCapacity // in Remora's namespace
	Namespaces     map[string]*corev1.Namespace
	VolumeClasses  spec.Classes // the valid ones, including the built-in classes
	DefaultClass   string       // the VolumeClass of a StorageClass that names none
	// AttributesClasses holds the VolumeAttributesClasses of all drivers, by name.
	AttributesClasses map[string]*storagev1.VolumeAttributesClass
	Limits            budget.Defaults
	// Reservations holds the ConfigMaps of package budget, by the namespace that each is about.
	// OwnNamespace is the namespace that contains them.
	Reservations map[string]*corev1.ConfigMap
	OwnNamespace string
}

// pass holds the state of one call of Decide.
type pass struct {
	*State
	volumes  map[string]*v1alpha1.VolumeObject        // by namespace/name
	claims   map[string]*corev1.PersistentVolumeClaim // by namespace/name
	pvs      map[string]*corev1.PersistentVolume
	naming   map[string][]*corev1.PersistentVolume // by volume handle
	accounts map[string]*budget.Account
	actions  []rules.Action

	awaitingClaims map[string][]*v1alpha1.VolumeObject // adopted Volumes, by the claim's namespace/name
	stranded       func() []rules.StrandedVolume
	awaitsContacts func() bool
}

func newPass(s *State) *pass {
	p := &pass{State: s, volumes: make(map[string]*v1alpha1.VolumeObject, len(s.Volumes)),
		pvs: map[string]*corev1.PersistentVolume{}, claims: map[string]*corev1.PersistentVolumeClaim{},
		naming: map[string][]*corev1.PersistentVolume{}, awaitingClaims: map[string][]*v1alpha1.VolumeObject{},
		stranded: sync.OnceValue(s.Stranded), awaitsContacts: sync.OnceValue(s.AwaitsContacts)}
	for _, o := range s.Volumes {
		p.volumes[o.Namespace+"/"+o.Name] = o
		if claim := o.Namespace + "/" + o.Spec.Claim; o.Annotations[volume.AnnotationAwaitsClaim] != "" && o.DeletionTimestamp == nil {
			p.awaitingClaims[claim] = append(p.awaitingClaims[claim], o)
		}
	}
	for _, c := range s.Claims {
		p.claims[c.Namespace+"/"+c.Name] = c
	}
	for _, pv := range s.PVs {
		p.pvs[pv.Name] = pv
		p.naming[pv.Spec.CSI.VolumeHandle] = append(p.naming[pv.Spec.CSI.VolumeHandle], pv)
	}
	for _, o := range s.Volumes {
		if from, own := o.Status.ImportedFrom, pvc.HandleOf(o).String(); from != "" {
			p.naming[own] = append(p.naming[own], p.naming[from]...)
		}
	}
	return p
}

// Link fills in the fields of rules.State that depend on claims and PVs.
func (s *State) Link() {
	p := newPass(s)
	s.Bound, s.Named = map[string]*v1alpha1.VolumeObject{}, map[string]bool{}
	s.BoundClaims = map[string]*corev1.PersistentVolumeClaim{}
	for _, pv := range s.PVs {
		s.Named[pv.Spec.CSI.VolumeHandle] = true
		if c := p.claimOf(pv); c != nil {
			if o := p.volumeOf(pv); o != nil {
				s.Bound[c.Namespace+"/"+c.Name], s.BoundClaims[c.Namespace+"/"+c.Name] = o, c
			}
		}
	}
}

// Decide returns the actions to take now. It does not modify the State, on which Link must have been
// called.
func Decide(s *State) []rules.Action {
	p := newPass(s)
	p.accounts = s.Accounts()
	for _, c := range s.Claims {
		if c.Spec.VolumeName == "" && c.DeletionTimestamp == nil {
			p.provision(c)
		}
	}
	for _, pv := range s.PVs {
		if c := p.claimOf(pv); c != nil {
			p.reconcileBound(pv, c)
		} else {
			p.reclaim(pv)
		}
	}
	for _, o := range s.Volumes {
		if request, given := o.Annotations[v1alpha1.AnnotationSize]; given && s.Namespaces[o.Namespace] != nil {
			p.growOnRequest(o, request)
		}
	}
	p.saveReservations()
	p.warnOfBudgets()
	p.deleteAbandoned()
	p.replaceUninjected()
	p.explainColocation()
	p.publishCapacity()
	return p.actions
}

// claimOf returns the existing claim for which a PV is reserved, or nil.
func (p *pass) claimOf(pv *corev1.PersistentVolume) *corev1.PersistentVolumeClaim {
	if ref := pv.Spec.ClaimRef; ref != nil {
		if c := p.claims[ref.Namespace+"/"+ref.Name]; c != nil && c.UID == ref.UID {
			return c
		}
	}
	return nil
}

// volumeOf returns the Volume that a PV with a claimRef names, or nil if there is none in the claim's
// namespace.
func (p *pass) volumeOf(pv *corev1.PersistentVolume) *v1alpha1.VolumeObject {
	h, err := pvc.Resolve(pv)
	if o := p.volumes[pv.Spec.ClaimRef.Namespace+"/"+h.Name]; err == nil && o != nil && h.Names(o) {
		return o
	}
	return nil
}

func (p *pass) optedIn(namespace string) bool {
	ns := p.Namespaces[namespace]
	return ns != nil && ns.Labels[spec.Domain+"/injection"] == "enabled"
}

func (p *pass) do(verb rules.Verb, o rules.Object, reason, format string, args ...any) {
	p.actions = append(p.actions, rules.Action{Verb: verb, Object: o,
		Reason: reason, Message: fmt.Sprintf(format, args...)})
}

// write makes a change that needs no event.
func (p *pass) write(verb rules.Verb, o rules.Object) {
	p.actions = append(p.actions, rules.Action{Verb: verb, Object: o})
}

func (p *pass) warn(o rules.Object, reason, format string, args ...any) {
	p.do(rules.Notify, o, reason, format, args...)
	p.actions[len(p.actions)-1].Warning = true
}
