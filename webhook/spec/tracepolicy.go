package spec

import (
	"encoding/json"
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// TracePolicyVariable is the environment variable that passes each volume's trace policy to the
// sidecar, as a JSON object keyed by volume name. It is separate from --volume because older
// sidecars and node plugins reject unknown keys in that flag.
const TracePolicyVariable = "REMORA_TRACE_POLICY"

// TracePolicy is the sidecar's form of v1alpha1.TracePolicy. A nil policy allows every trace
// setting and forbids directory names in metrics.
type TracePolicy struct {
	Default        string   `json:"default,omitempty"`
	Allowed        []string `json:"allowed"` // null allows all kinds, whereas [] allows none
	DirectoryNames bool     `json:"directoryNames,omitempty"`
}

func tracePolicyOf(t v1alpha1.TracePolicy) *TracePolicy {
	if t.Allowed == nil && !t.DirectoryNames {
		return nil
	}
	return (*TracePolicy)(&t)
}

// FormatTracePolicies returns the value of TracePolicyVariable, or "" if no volume has a policy.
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
	text, _ := json.Marshal(policies) // marshaling these types cannot fail
	return string(text)
}

// ParseTracePolicies parses the output of FormatTracePolicies and sets the TracePolicy field of
// each volume.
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

// DirectoryNames reports whether the volume's metrics may include directory paths.
func (v Volume) DirectoryNames() bool { return v.TracePolicy != nil && v.TracePolicy.DirectoryNames }

// AllowedTrace parses a trace setting and returns an error if the volume's class does not allow it.
func (v Volume) AllowedTrace(text string) (Trace, error) {
	t, err := ParseTrace(text)
	if err != nil || v.TracePolicy == nil {
		return t, err
	}
	var class Class
	class.setTrace(v1alpha1.TracePolicy(*v.TracePolicy)) // already validated by the injector
	if !class.allows(t) {
		return t, fmt.Errorf("trace %s is not allowed by class %s; allowed: %s", Quote(text), Quote(v.Class), class.allowed())
	}
	return t, nil
}
