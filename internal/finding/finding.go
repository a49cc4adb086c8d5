// Package finding defines the results of the checks that the doctor commands run.
package finding

// Level is the severity of a finding.
type Level string

// These are the levels, most severe first.
const (
	Stops Level = "stops" // volumes do not work
	Warns Level = "warns" // volumes work, but there is a risk
	Fine  Level = "ok"
)

// Finding is the result of one check.
type Finding struct {
	Level Level  `json:"level"`
	About string `json:"about"`
	Text  string `json:"text"`
	// Fix is a command to run or a change to make. It is empty if no action is needed.
	Fix string `json:"fix,omitempty"`
}
