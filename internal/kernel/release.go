// Package kernel compares the releases of Linux.
package kernel

import "fmt"

// ReleaseBefore reports whether a kernel release such as "6.1.0-18-amd64" is older than
// major.minor. It returns false if the release cannot be parsed.
func ReleaseBefore(release string, major, minor int) bool {
	var x, y int
	if _, err := fmt.Sscanf(release, "%d.%d", &x, &y); err != nil {
		return false
	}
	return x < major || x == major && y < minor
}
