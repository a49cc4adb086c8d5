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
	"the last three also without VOLUME, for each pod's own"

// ParseFrom reads the value of AttrFrom.
func ParseFrom(text string) (From, error) {
	name, which, hasAt := strings.Cut(strings.TrimSpace(text), "@")
	n, err := strconv.ParseUint(which, 10, 64)
	numbered := err == nil && n > 0 && strconv.FormatUint(n, 10) == which
	switch {
	case strings.Contains(name, "/"):
		return From{}, errors.New("names a namespace, and a snapshot is restored in its own namespace only")
	case name == "" && numbered:
		return From{}, errors.New("names no volume, and each counts its own snapshots")
	case (name != "" || !hasAt) && len(validation.IsDNS1123Subdomain(name)) > 0:
	case !hasAt || which == Latest:
		return From{Volume: name}, nil
	case numbered || CheckSnapshotName(which) == nil:
		return From{Volume: name, Snapshot: which}, nil
	case strings.Contains(which, ":") || strings.HasPrefix(which, "-"):
		t, err := parseZonedTime(which)
		return From{Volume: name, Time: t}, err
	}
	return From{}, errors.New("names no snapshot")
}

// parseZonedTime takes only what means the same on every node, whenever a pod starts.
func parseZonedTime(text string) (time.Time, error) {
	t, err := timestamp.Parse(text, nil)
	if errors.Is(err, timestamp.ErrSyntax) || errors.Is(err, timestamp.ErrNoZone) {
		err = errors.New("has no time with date, seconds and zone, as 2026-03-01T14:05:00Z is")
	}
	return t.UTC(), err
}
