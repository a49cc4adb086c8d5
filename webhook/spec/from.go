package spec

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/internal/timestamp"
)

// Latest stands behind an @ for the newest state in the bucket. No snapshot has this name.
const Latest = "latest"

// From is what a new volume begins with. Without Snapshot and Time, it is the newest state.
type From struct {
	Volume   string    // empty: the one that has the new volume's name
	Snapshot string    // a number or a name
	Time     time.Time // a moment of the shipped log
}

const fromForms = "VOLUME@N, VOLUME@NAME, VOLUME@TIME or VOLUME@latest; " +
	"in the last three forms, omit VOLUME to restore each pod's own volume"

// ParseFrom reads the value of AttrFrom.
func ParseFrom(text string) (From, error) {
	name, which, hasAt := strings.Cut(strings.TrimSpace(text), "@")
	n, err := strconv.ParseUint(which, 10, 64)
	numbered := err == nil && n > 0 && strconv.FormatUint(n, 10) == which
	switch {
	case strings.Contains(name, "/"):
		return From{}, errors.New("includes a namespace, but a snapshot can be restored only in its own namespace")
	case name == "" && numbered:
		return From{}, errors.New("has no volume name, but snapshot numbers are specific to a volume")
	case (name != "" || !hasAt) && len(validation.IsDNS1123Subdomain(name)) > 0:
	case !hasAt || which == Latest:
		return From{Volume: name}, nil
	case numbered || CheckSnapshotName(which) == nil:
		return From{Volume: name, Snapshot: which}, nil
	case strings.Contains(which, ":") || strings.HasPrefix(which, "-"):
		t, err := parseZonedTime(which)
		return From{Volume: name, Time: t}, err
	}
	return From{}, errors.New("is not a valid snapshot reference")
}

// parseZonedTime takes only what means the same on every node, whenever a pod starts.
func parseZonedTime(text string) (time.Time, error) {
	t, err := timestamp.Parse(text, nil)
	if errors.Is(err, timestamp.ErrSyntax) || errors.Is(err, timestamp.ErrNoZone) {
		err = errors.New("needs a timestamp with date, seconds and zone, such as 2026-03-01T14:05:00Z")
	}
	return t.UTC(), err
}
