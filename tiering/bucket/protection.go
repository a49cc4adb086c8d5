package bucket

import (
	"context"
	"fmt"
)

// ProtectionState states whether a client's credentials can destroy the history of a bucket.
type ProtectionState string

// The states of a Protection.
const (
	Protected         ProtectionState = "protected"   // overwritten and deleted objects stay recoverable
	Unprotected       ProtectionState = "unprotected" // the credentials can destroy objects for good
	ProtectionUnknown ProtectionState = "unknown"
)

// Protection is the result of CheckProtection.
type Protection struct {
	State  ProtectionState `json:"state"`
	Detail string          `json:"detail"`        // the evidence for State
	Fix    string          `json:"fix,omitempty"` // empty if the bucket is protected
}

// ProtectionChecker is implemented by endpoints that can examine the versioning of their store.
type ProtectionChecker interface {
	// CheckProtection reports Protected only on positive evidence. It changes no setting, and no
	// object other than one that it creates under check/. An error means that a request failed, and
	// that the check should be repeated.
	CheckProtection(ctx context.Context) (Protection, error)
}

// CheckProtection reports whether the credentials of an endpoint can destroy the old versions of its
// objects. The result is valid even with an error: its state is then ProtectionUnknown.
func CheckProtection(ctx context.Context, end Endpoint) (Protection, error) {
	checker, ok := end.(ProtectionChecker)
	if !ok {
		return UncheckedStore(), nil
	}
	p, err := checker.CheckProtection(ctx)
	if err != nil {
		return Protection{ProtectionUnknown, fmt.Sprint("the check failed: ", err), "fix the error"}, err
	}
	return p, nil
}

// UncheckedStore is the Protection of a kind of store that has no check.
func UncheckedStore() Protection {
	return Protection{ProtectionUnknown, "only the versioning of S3 stores can be checked",
		"verify that the store keeps overwritten and deleted objects, and that the credentials cannot change that"}
}
