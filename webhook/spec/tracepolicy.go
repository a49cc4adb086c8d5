package spec

import (
	"encoding/json"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// TracePolicyVariable tells a sidecar the trace policies of its volumes, as JSON by volume. It is not in the
// flag --volume because older sidecars and node plugins refuse a key there that they do not know.
const TracePolicyVariable = "REMORA_TRACE_POLICY"

// TracePolicy is what a sidecar must know of v1alpha1.TracePolicy. nil allows every rule and no names.
type TracePolicy struct {
	Default        string   `json:"default,omitempty"`
	Allowed        []string `json:"allowed"` // null is not []
	DirectoryNames bool     `json:"directoryNames,omitempty"`
}

func tracePolicyOf(t v1alpha1.TracePolicy) *TracePolicy {
	if t.Allowed == nil && !t.DirectoryNames {
		return nil
	}
	return (*TracePolicy)(&t)
}

// FormatTracePolicies is the value of TracePolicyVariable; empty if no volume has a policy.
func FormatTracePolicies(volumes []Volume) string {
	policies := map[string]*TracePolicy{}
	for _, v := range volumes {
		if v.TracePolicy != nil {
			policies[v.Name] = v.TracePolicy
		}
	}
	if len(policies) == 0 {
		return ""
	}
	text, _ := json.Marshal(policies) // strings always marshal
	return string(text)
}

// ParseTracePolicies gives volumes the policies that FormatTracePolicies wrote.
func ParseTracePolicies(text string, volumes []Volume) error {
	var policies map[string]*TracePolicy
	if err := json.Unmarshal([]byte(text), &policies); err != nil && text != "" {
		return fmt.Errorf("%s: %w; only the injector should set this variable", TracePolicyVariable, err)
	}
	for i := range volumes {
		volumes[i].TracePolicy = policies[volumes[i].Name]
	}
	return nil
}

// DirectoryNames tells whether the volume's metrics may have the paths of directories.
func (v Volume) DirectoryNames() bool { return v.TracePolicy != nil && v.TracePolicy.DirectoryNames }

// AllowedTrace reads a rule that the volume's class allows.
func (v Volume) AllowedTrace(text string) (Trace, error) {
	t, err := ParseTrace(text)
	if err != nil || v.TracePolicy == nil {
		return t, err
	}
	var class Class
	class.setTrace(v1alpha1.TracePolicy(*v.TracePolicy)) // the injector has checked it
	if !class.allows(t) {
		return t, fmt.Errorf("trace %s is not allowed by class %s; allowed: %s", Quote(text), Quote(v.Class), class.allowed())
	}
	return t, nil
}
