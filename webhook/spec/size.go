package spec

import (
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/remora-storage/remora/internal/quantity"
)

// MinSize and MaxSize bound the size of every volume, regardless of its class. The minimum equals
// the size of one file chunk, 1 MiB.
const (
	MinSize = 1 << 20
	MaxSize = 1 << 60
)

const (
	sizeAllowed = "a whole number of bytes from 1Mi to 1Ei as a Kubernetes quantity, " +
		"with the suffix k, M, G, T, P, E or Ki, Mi, Gi, Ti, Pi, Ei"
	sizeExample = `use, for example, "20Gi"`
)

// ParseSize parses a size in bytes. For an invalid size, it returns a Problem whose Key the caller
// must set.
func ParseSize(s string) (int64, *Problem) {
	bad := func(what, fix string) (int64, *Problem) {
		return 0, &Problem{Value: s, HasValue: true, What: what, Allowed: sizeAllowed, Fix: fix}
	}
	if s == "" {
		return bad("is empty", sizeExample)
	}
	q, err := quantity.Parse(s)
	if err != nil {
		return bad("is not a size", sizeExample)
	}
	switch {
	case q.Sign() < 0:
		return bad("is negative", positiveFix(s))
	case q.Sign() == 0:
		return bad("is zero", sizeExample)
	case q.CmpInt64(MinSize) < 0 && !isWhole(q):
		return bad("is a fraction of a byte", sizeExample)
	case q.CmpInt64(MinSize) < 0:
		return bad("is too small", `use "1Mi" or more`)
	case q.CmpInt64(MaxSize) > 0:
		return bad("is too large", `use "1Ei" or less`)
	case !isWhole(q):
		return bad("is not a whole number of bytes", sizeExample)
	}
	return q.Value(), nil
}

// isWhole reports whether q is a whole number of bytes. Quantity.Value alone would round up.
func isWhole(q resource.Quantity) bool {
	whole := resource.NewQuantity(q.Value(), q.Format)
	return q.Cmp(*whole) == 0
}

func positiveFix(s string) string {
	if n, bad := ParseSize(strings.TrimPrefix(s, "-")); bad == nil && n > 0 {
		return "use " + Quote(strings.TrimPrefix(s, "-"))
	}
	return sizeExample
}

// formatSize formats n bytes as the shortest exact Kubernetes quantity.
func formatSize(n int64) string { return resource.NewQuantity(n, resource.BinarySI).String() }
