package budget

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
)

// Label marks the ConfigMaps that hold reservations. Each key of their data is the name of a Volume,
// and its value is the size in bytes and the Unix time of its expiry, separated by a space.
const Label = v1alpha1.Group + "/reservations"

const namePrefix = "budget."

// ConfigMapName returns the name of the ConfigMap with a namespace's reservations.
func ConfigMapName(namespace string) string { return namePrefix + namespace }

// NamespaceOf is the inverse of ConfigMapName.
func NamespaceOf(m *corev1.ConfigMap) string { return strings.TrimPrefix(m.Name, namePrefix) }

// Lifetime is how long a reservation counts. It is far longer than the requests that follow it may
// take, and than the difference between the nodes' clocks.
const Lifetime = 2 * time.Minute

type reservation struct{ size, expiry int64 }

// Account is the use of one namespace's budget.
type Account struct {
	Limit     int64 // 0 means no limit
	namespace string
	now       time.Time
	stored    *corev1.ConfigMap
	sizes     map[string]int64 // of the Volumes
	reserved  map[string]reservation
}

// NewAccount returns an Account with the reservations in stored, which it does not modify.
func NewAccount(namespace string, limit int64, stored *corev1.ConfigMap, now time.Time) *Account {
	a := &Account{Limit: limit, namespace: namespace, now: now, stored: stored, sizes: map[string]int64{},
		reserved: map[string]reservation{}}
	for name, text := range stored.Data {
		var r reservation
		if _, err := fmt.Sscan(text, &r.size, &r.expiry); err == nil && r.size > 0 && r.expiry > now.Unix() {
			a.reserved[name] = r
		}
	}
	return a
}

// Add counts a Volume of the namespace, in place of its reservation.
func (a *Account) Add(o *v1alpha1.VolumeObject) {
	if a.sizes[o.Name] = SizeOf(o); a.reserved[o.Name].size <= a.sizes[o.Name] {
		delete(a.reserved, o.Name)
	}
}

// Used returns the total size of the Volumes and reservations.
func (a *Account) Used() int64 { return a.usedExcept(nil) }

func (a *Account) usedExcept(names map[string]int64) (sum int64) {
	sizes := maps.Clone(a.sizes)
	for name, r := range a.reserved {
		sizes[name] = r.size
	}
	for name, size := range sizes {
		if _, except := names[name]; !except {
			sum = health.AddSizes(sum, size)
		}
	}
	return sum
}

// Holds reports whether a Volume has a reservation of the given size that is not about to expire.
func (a *Account) Holds(name string, size int64) bool {
	r := a.reserved[name]
	return r.size >= size && r.expiry > a.now.Add(Lifetime/2).Unix()
}

// Reserve reserves the new sizes of Volumes, given by name, or fails without reserving any. The
// reservations take effect when the result of Reservations has been stored.
func (a *Account) Reserve(sizes map[string]int64) error {
	others, wanted := a.usedExcept(sizes), int64(0)
	for _, size := range sizes {
		wanted = health.AddSizes(wanted, size)
	}
	if wanted > a.Limit-others {
		return fmt.Errorf("the Volume %s needs %s, but the other volumes of namespace %s use %s of its budget of %s; fix: "+
			"request less, delete Volumes that are no longer needed, or ask an administrator to raise the namespace's annotation %s",
			strings.Join(slices.Sorted(maps.Keys(sizes)), " with "), v1alpha1.FormatSize(wanted), a.namespace,
			v1alpha1.FormatSize(others), v1alpha1.FormatSize(a.Limit), v1alpha1.AnnotationBudget)
	}
	for name, size := range sizes {
		a.reserved[name] = reservation{size, a.now.Add(Lifetime).Unix()}
	}
	return nil
}

// Reservations returns a copy of the stored ConfigMap with the reservations that still count.
func (a *Account) Reservations() *corev1.ConfigMap {
	m := a.stored.DeepCopy()
	metav1.SetMetaDataLabel(&m.ObjectMeta, Label, "")
	m.Data = map[string]string{}
	for name, r := range a.reserved {
		m.Data[name] = fmt.Sprint(r.size, " ", r.expiry)
	}
	return m
}
