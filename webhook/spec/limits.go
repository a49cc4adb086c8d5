package spec

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// The parameters of a VolumeAttributesClass.
const (
	ParameterIOPS      = "limits.iops"
	ParameterBandwidth = "limits.bandwidth"
)

const maxIOPS = 100_000_000

// ParseIOPS parses the value of limits.iops. The caller sets the Key of the Problem.
func ParseIOPS(text string) (int64, *Problem) {
	n, err := strconv.ParseInt(text, 10, 64)
	if err == nil && n >= v1alpha1.MinIOPS && n <= maxIOPS {
		return n, nil
	}
	return 0, &Problem{Value: text, HasValue: true, What: "is not a valid limit",
		Allowed: "a whole number from " + strconv.Itoa(v1alpha1.MinIOPS) + " to " + strconv.Itoa(maxIOPS),
		Fix:     "use, for example, 3000, or omit it for no limit"}
}

// ParseBandwidth parses the value of limits.bandwidth. The caller sets the Key of the Problem.
func ParseBandwidth(text string) (v1alpha1.Rate, *Problem) {
	if rate, err := v1alpha1.ParseRate(text); err == nil {
		return rate, nil
	}
	return "", &Problem{Value: text, HasValue: true, What: "is not a valid limit",
		Allowed: "a whole number of Mi or Gi per second, at least 1Mi", Fix: "use, for example, 125Mi, or omit it for no limit"}
}

// ParseLimits parses the parameters of a VolumeAttributesClass. The keys of the problems are the
// parameters' names after prefix.
func ParseLimits(prefix string, parameters map[string]string) (l v1alpha1.IOLimits, problems []Problem) {
	known := []string{ParameterIOPS, ParameterBandwidth}
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		var bad *Problem
		switch value := parameters[name]; name {
		case ParameterIOPS:
			l.IOPS, bad = ParseIOPS(value)
		case ParameterBandwidth:
			l.Bandwidth, bad = ParseBandwidth(value)
		default:
			bad = &Problem{Value: value, HasValue: true, What: "is an unknown parameter", Allowed: strings.Join(known, ", "),
				Fix: didYouMean("limits."+strings.TrimPrefix(name, "limits."), known, "remove the parameter")}
		}
		if bad != nil {
			bad.Key = prefix + name
			problems = append(problems, *bad)
		}
	}
	return l, problems
}

// setLimits sets the I/O limits.
func (c *Class) setLimits(l v1alpha1.IOLimits) (problems []Problem) {
	if l != (v1alpha1.IOLimits{}) && c.Engine == v1alpha1.EngineLocal {
		return []Problem{{Key: "spec.limits", What: "is set, but the local engine has no sidecar to enforce it",
			Allowed: "no limits", Fix: "remove it"}}
	}
	set := map[string]string{}
	if l.IOPS != 0 {
		set[ParameterIOPS] = strconv.FormatInt(l.IOPS, 10)
	}
	if l.Bandwidth != "" {
		set[ParameterBandwidth] = string(l.Bandwidth)
	}
	c.Limits, problems = ParseLimits("spec.", set)
	return problems
}

// limitsFlag returns the part of the --volume flag that holds the I/O limits.
func limitsFlag(l v1alpha1.IOLimits) (flag string) {
	if l.IOPS > 0 {
		flag += ",iops=" + strconv.FormatInt(l.IOPS, 10)
	}
	if l.Bandwidth != "" {
		flag += ",bandwidth=" + string(l.Bandwidth)
	}
	return flag
}

// setLimitFlag parses one key that limitsFlag writes.
func (v *Volume) setLimitFlag(key, value string) error {
	l, problems := ParseLimits("", map[string]string{"limits." + key: value})
	v.Limits = l.Or(v.Limits)
	return Join(problems)
}
