package spec

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/internal/timestamp"
)

// Latest, after an @, selects the newest state in the bucket. It is not a valid snapshot name.
const Latest = "latest"

// From identifies the state that a new volume is restored from. If neither Snapshot nor Time is
// set, it refers to the newest state in the bucket.
type From struct {
	Volume   string    // source volume; empty means the new volume's own name
	Snapshot string    // snapshot number or name
	Time     time.Time // point in time within the shipped log
}

const fromForms = "VOLUME@N, VOLUME@NAME, VOLUME@TIME or VOLUME@latest; " +
	"in the last three forms, omit VOLUME to restore each pod's own volume"

// ParseFrom parses the value of AttrFrom.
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

// parseZonedTime accepts only absolute timestamps with a time zone, so that the result depends
// neither on the node nor on when the pod starts.
func parseZonedTime(text string) (time.Time, error) {
	t, err := timestamp.Parse(text, nil)
	if errors.Is(err, timestamp.ErrSyntax) || errors.Is(err, timestamp.ErrNoZone) {
		err = errors.New("needs a timestamp with date, seconds and zone, such as 2026-03-01T14:05:00Z")
	}
	return t.UTC(), err
}
