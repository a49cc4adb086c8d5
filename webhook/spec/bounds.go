package spec

import (
	"fmt"
	"strings"
)

// These limits bound the time of a check, and the length of its errors.
const (
	// MaxVolumes is the largest number of volumes in a pod's annotations.
	MaxVolumes = 256
	// MaxProblems is the largest number of problems that one error lists.
	MaxProblems = 50
	// maxNames is the largest number of alternatives that one problem lists.
	maxNames = 20
)

// Lines formats the first MaxProblems errors, one for each line, and notes if there are more.
func Lines[E error](errs []E) []string {
	var lines []string
	for _, e := range errs[:min(len(errs), MaxProblems)] {
		lines = append(lines, e.Error())
	}
	if len(errs) > MaxProblems {
		lines = append(lines, fmt.Sprintf("more problems are omitted after the first %d", MaxProblems))
	}
	return lines
}

// Names joins the first names with commas, and counts the others.
func Names(names []string) string {
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}
