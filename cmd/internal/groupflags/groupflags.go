// Package groupflags defines the flags for creating a snapshot group, which remora and kubectl
// remora share.
package groupflags

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// Flags holds the flag values of one command.
type Flags struct {
	selector, container    string
	volumes, before, after []string
	timeout                time.Duration
}

// Add registers the flags on c.
func Add(c *cobra.Command) *Flags {
	f, set := &Flags{}, c.Flags()
	set.StringVarP(&f.selector, "selector", "l", "", "snapshot the pods that match `LABELS`, such as app=db")
	set.StringArrayVar(&f.volumes, "volume", nil,
		"snapshot only these comma-separated `VOLUMES`: a Volume (data-db-0) or a volume name in each pod (data)")
	set.StringArrayVar(&f.before, "before", nil, "run `COMMAND` with sh for each pod before the snapshot (repeatable)")
	set.StringArrayVar(&f.after, "after", nil,
		"run `COMMAND` with sh for each pod after the snapshot, even if the snapshot failed (repeatable)")
	set.StringVarP(&f.container, "container", "c", "",
		"run hooks in the container with this `NAME`, and skip pods that lack it (default: each pod's first container)")
	set.DurationVar(&f.timeout, "hook-timeout", 30*time.Second, "timeout for each hook, from 1s to 1h")
	return f
}

// Spec validates the flags and the snapshot's name, and returns the resulting SnapshotSpec.
func (f *Flags) Spec(name string) (s v1alpha1.SnapshotSpec, err error) {
	if f.selector == "" && len(f.volumes) == 0 {
		return s, errors.New("nothing is selected; select pods with -l app=db, or volumes with --volume data-db-0")
	}
	if f.timeout < time.Second || f.timeout > time.Hour {
		return s, fmt.Errorf("--hook-timeout %v; allowed: from 1s to 1h", f.timeout)
	}
	for _, list := range f.volumes {
		s.Volumes = append(s.Volumes, strings.Split(list, ",")...)
	}
	if f.selector != "" {
		if s.Selector, err = metav1.ParseToLabelSelector(f.selector); err != nil {
			return s, fmt.Errorf("--selector: %w; use a selector such as app=db, or 'app notin (web)'", err)
		}
	}
	hooks := func(scripts []string) (all []v1alpha1.Hook) {
		for _, script := range scripts {
			all = append(all,
				v1alpha1.Hook{Command: []string{"sh", "-c", script}, Container: f.container, Timeout: f.timeout.String()})
		}
		return all
	}
	s.Hooks = v1alpha1.Hooks{Before: hooks(f.before), After: hooks(f.after)}
	return s, spec.Join(append(spec.CheckSnapshotName(name), spec.CheckSnapshot(s)...))
}

// IsGroup reports whether the argument of `snapshot create` names a snapshot group, because c has a
// selection flag. Otherwise the argument names a volume. IsGroup rejects the flags of the other form.
func IsGroup(c *cobra.Command, arg string) (bool, error) {
	set := c.Flags()
	if set.Changed("selector") || set.Changed("volume") {
		if set.Changed("name") {
			return false, fmt.Errorf("--name %s: with -l or --volume, the argument %q is the snapshot's name; "+
				"remove --name", c.Flag("name").Value, arg)
		}
		return true, nil
	}
	for _, flag := range []string{"before", "after", "container", "hook-timeout"} {
		if set.Changed(flag) {
			return false, fmt.Errorf("--%s is allowed only with -l or --volume; use, for example, "+
				"%s monday --volume data-db-0", flag, c.CommandPath())
		}
	}
	return false, nil
}
