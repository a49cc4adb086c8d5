package claims

import (
	"cmp"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/internal/cluster/internal/budget"
)

// Accounts returns an Account for each namespace that has a budget or reservations.
func (s *State) Accounts() map[string]*budget.Account {
	accounts := map[string]*budget.Account{}
	for name, m := range s.Reservations {
		accounts[name] = budget.NewAccount(name, 0, m, s.Now)
	}
	for name, namespace := range s.Namespaces {
		if limit, _ := s.Limits.Of(namespace); limit > 0 { // admit reports an invalid budget
			fresh := &corev1.ConfigMap{Namespace: s.OwnNamespace, Name: budget.ConfigMapName(name)}
			accounts[name] = budget.NewAccount(name, limit, cmp.Or(s.Reservations[name], fresh), s.Now)
		}
	}
	for _, o := range s.Volumes {
		if a := accounts[o.Namespace]; a != nil {
			a.Add(o)
		}
	}
	return accounts
}

// admit reports whether the Volume of a claim may be given a size now. If not, it either makes a
// reservation that a later pass finds, or records an event.
func (p *pass) admit(c *corev1.PersistentVolumeClaim, volume string, size int64, failed string) bool {
	admitted, reason, err := p.reserve(c.Namespace, volume, size)
	if err != nil {
		p.warn(c, cmp.Or(reason, failed), "%v", err)
	}
	return admitted
}

// reserve is like admit, but returns the refusal, with its reason if the budget is the cause.
func (p *pass) reserve(namespace, volume string, size int64) (admitted bool, reason string, _ error) {
	limit, invalid := p.Limits.Of(p.Namespaces[namespace])
	switch tooLarge := p.Limits.CheckSize(size); {
	case tooLarge != nil:
		return false, "", tooLarge
	case invalid != nil:
		return false, budget.ReasonInvalid, invalid
	case limit == 0 || p.accounts[namespace].Holds(volume, size):
		return true, "", nil
	}
	return false, budget.ReasonExceeded, p.accounts[namespace].Reserve(map[string]int64{volume: size})
}

// saveReservations stores new reservations, and removes those that no longer count. An empty ConfigMap
// stays for a while, because a node plugin may have found none just before it was created.
func (p *pass) saveReservations() {
	for _, name := range slices.Sorted(maps.Keys(p.accounts)) {
		switch stored, now := p.Reservations[name], p.accounts[name].Reservations(); {
		case stored == nil && len(now.Data) > 0:
			p.write(rules.Create, now)
		case stored == nil:
		case !maps.Equal(stored.Data, now.Data):
			p.write(rules.Update, now)
		case len(now.Data) == 0 && p.Now.Sub(stored.CreationTimestamp.Time) > budget.Lifetime:
			p.write(rules.Delete, stored)
		}
	}
}

// warnOfBudgets records an event on one Volume of each namespace whose budget is invalid, or is lower
// than its use.
func (p *pass) warnOfBudgets() {
	for i, o := range p.Volumes {
		namespace := p.Namespaces[o.Namespace]
		if i > 0 && p.Volumes[i-1].Namespace == o.Namespace || namespace == nil {
			continue
		}
		_, invalidBucket := p.Limits.BucketOf(namespace)
		if limit, invalid := p.Limits.Of(namespace); invalid != nil || invalidBucket != nil {
			p.warn(o, budget.ReasonInvalid, "%v", cmp.Or(invalid, invalidBucket))
		} else if limit > 0 && p.accounts[o.Namespace].Used() > limit {
			p.warn(o, budget.ReasonExceeded, "the volumes of namespace %s use %s, which exceeds its budget of %s. They keep "+
				"working, but none can be created or grown; fix: delete Volumes, or raise the namespace's annotation %s", o.Namespace,
				v1alpha1.FormatSize(p.accounts[o.Namespace].Used()), v1alpha1.FormatSize(limit), v1alpha1.AnnotationBudget)
		}
	}
}
