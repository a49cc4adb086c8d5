package spec

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/schedule"
)

// CheckSnapshotName rejects names that are not valid after the @ of a snapshot reference.
func CheckSnapshotName(name string) []Problem {
	if len(validation.IsDNS1123Subdomain(name)) == 0 && strings.Trim(name, "0123456789") != "" && name != Latest {
		return nil
	}
	return []Problem{{Key: "name", Value: name, HasValue: true, What: "is not a valid snapshot name",
		Allowed: "lowercase letters, digits, - and ., except names with only digits and the name latest",
		Fix:     `use, for example, "before-upgrade"`}}
}

// CheckSnapshot validates the volume selection and the hooks of a snapshot.
func CheckSnapshot(s v1alpha1.SnapshotSpec) (ps []Problem) {
	selector := Problem{Key: "spec.selector", Allowed: "a pod selector, spec.volumes, or both",
		Fix: "use, for example, selector: {matchLabels: {app: db}}"}
	if _, err := metav1.LabelSelectorAsSelector(s.Selector); err != nil {
		selector.What = "is not a selector: " + oneLine(err.Error())
		ps = append(ps, selector)
	} else if claims := s.AllClaims(); len(claims) > 0 && (s.Selector != nil || len(s.Volumes) > 0) {
		ps = append(ps, Problem{Key: "spec.claim", Value: strings.Join(claims, ","), HasValue: true, What: "is combined with selector or volumes",
			Allowed: "either a claim, or pods and their volumes", Fix: "list the claim in spec.volumes instead"})
	} else if s.Selector == nil && len(s.Volumes) == 0 && len(claims) == 0 {
		selector.What = "is missing, and so is spec.volumes"
		ps = append(ps, selector)
	}
	for i, name := range slices.Concat(s.Volumes, s.Claims) {
		if key := map[bool]string{true: "spec.volumes", false: "spec.claims"}[i < len(s.Volumes)]; len(validation.IsDNS1123Subdomain(name)) > 0 {
			ps = append(ps, Problem{Key: key, Value: name, HasValue: true, What: "is not a valid volume name",
				Allowed: "volumes of the same namespace", Fix: `use, for example, "data-db-0"`})
		}
	}
	return slices.Concat(ps, checkHooks("before", s.Hooks.Before), checkHooks("after", s.Hooks.After))
}

func checkHooks(when string, hooks []v1alpha1.Hook) (ps []Problem) {
	for i, h := range hooks {
		key := fmt.Sprintf("spec.hooks.%s[%d]", when, i)
		if len(h.Command) == 0 || h.Command[0] == "" {
			ps = append(ps, Problem{Key: key + ".command", What: "is empty", Allowed: "a command and its arguments",
				Fix: "use, for example, [psql, -c, CHECKPOINT]"})
		}
		if d := HookTimeout(h); d < time.Second || d > time.Hour {
			ps = append(ps, Problem{Key: key + ".timeout", Value: h.Timeout, HasValue: true, What: "is not a valid timeout",
				Allowed: "from 1s to 1h", Fix: `use, for example, "2m", or omit the field for 30s`})
		}
	}
	return ps
}

// HookTimeout returns the timeout of a hook, or 0 if the timeout is malformed.
func HookTimeout(h v1alpha1.Hook) time.Duration {
	d, _ := time.ParseDuration(cmp.Or(h.Timeout, "30s"))
	return d
}

// KeepExample is the suggested fix for an invalid spec.keep.
const KeepExample = "write for example keep: {hourly: 24, daily: 7, weekly: 4}"

// NewSchedule validates a SnapshotSchedule. The schedule must not be used if there are problems.
func NewSchedule(o *v1alpha1.SnapshotSchedule) (*schedule.Schedule, []Problem) {
	s := o.Spec
	ps := CheckSnapshot(s.SnapshotSpec)
	if len(validation.IsDNS1123Label(o.Name)) > 0 {
		ps = append(ps, Problem{Key: "metadata.name", Value: o.Name, HasValue: o.Name != "", What: "is not a DNS label",
			Allowed: "at most 63 lowercase letters, digits and -", Fix: `use, for example, "nightly"`})
	}
	parsed, more := timing{prefix: "spec.", keepField: "keep", keepExample: KeepExample,
		schedule: s.Schedule, zone: s.TimeZone, keep: s.Keep}.parse()
	return parsed, append(ps, more...)
}

const (
	maxCount      = 1000 // of each retention rule
	scheduleForms = "minute, hour, day, month and weekday; @hourly, @daily, @weekly; @every 10m"
)

// timing holds the fields that a SnapshotSchedule and the schedule of a class have in common.
type timing struct {
	prefix, keepField, keepExample string // for problems
	schedule, zone                 string
	keep                           v1alpha1.Keep
}

func (t timing) parse() (_ *schedule.Schedule, ps []Problem) {
	bad := func(field, value, what, allowed, fix string) {
		ps = append(ps, Problem{Key: t.prefix + field, Value: value, HasValue: value != "", What: what, Allowed: allowed, Fix: fix})
	}
	count := func(field string, n *v1alpha1.Count) int {
		if n == nil {
			return 0
		}
		if *n < 1 || *n > maxCount {
			bad(t.keepField+"."+field, fmt.Sprint(*n), "is out of range", "from 1 to 1000", "correct it, or omit the field")
		}
		return int(*n)
	}
	k := t.keep
	keep := schedule.Keep{Last: count("last", k.Last), Hourly: count("hourly", k.Hourly),
		Daily: count("daily", k.Daily), Weekly: count("weekly", k.Weekly), Monthly: count("monthly", k.Monthly)}
	if k == (v1alpha1.Keep{}) {
		bad(t.keepField, "", "would keep no snapshot", "last, hourly, daily, weekly, monthly", t.keepExample)
	}
	zone, err := time.LoadLocation(t.zone)
	if err != nil || zone == time.Local {
		zone = time.UTC
		bad("timeZone", t.zone, "is not a time zone", "a name of the tz database",
			`use, for example, "Europe/Berlin", or omit the field for UTC`)
	}
	parsed, err := schedule.Parse(t.schedule, zone, keep)
	if err != nil {
		bad("schedule", t.schedule, err.Error(), scheduleForms, `use, for example, "0 3 * * *"`)
	}
	return parsed, ps
}

// Join combines problems into one error. It returns nil if there are no problems.
func Join(problems []Problem) (err error) {
	for _, p := range problems {
		err = errors.Join(err, p)
	}
	return err
}
