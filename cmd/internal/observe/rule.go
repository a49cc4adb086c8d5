package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/remora-storage/remora/internal/plain"
)

func ruleCommand(program string, t Target) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rule VOLUME [RULE]",
		Short: "Show or change which spans of a volume are exported, without a restart",
		Long: `Show or change which spans of a volume are exported.

RULE is auto, every, off, slow:TIME or ratio:SHARE, and must be allowed by the volume's class. The
change applies to the sidecar of every running pod that mounts the volume. It lasts until that
sidecar restarts; then the original rule applies again.`,
		Example: fmt.Sprintf("  %[1]s trace rule data-db-0\n  %[1]s trace rule data-db-0 slow:50ms", program),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) > 2 {
				return fmt.Errorf("rule needs a volume and, optionally, a new rule: %s trace rule data-db-0 auto", program)
			}
			sidecars, _, err := t.Open(cmd.Context())
			if err != nil {
				return err
			}
			return rule(cmd.Context(), cmd.OutOrStdout(), sidecars, args[0], args[1:])
		},
	}
	t.Flags(cmd)
	return cmd
}

// rule shows or changes the rule in every sidecar that mounts a volume, because each one samples the
// requests of its own pod. It continues after a sidecar fails.
func rule(ctx context.Context, out io.Writer, s Sidecars, volume string, to []string) error {
	pods, errs, err := podsOf(ctx, s, volume)
	if err != nil {
		return err
	}
	for _, pod := range pods {
		text, err := sidecarRule(ctx, s, pod, volume, to)
		switch {
		case err != nil:
		case len(pods) > 1:
			_, err = plain.Fprintf(out, "pod %s: %s: %s\n", pod, volume, text)
		default:
			_, err = plain.Fprintf(out, "%s: %s\n", volume, text)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// sidecarRule sets the rule of one sidecar if to is not empty, and describes the rule in effect.
func sidecarRule(ctx context.Context, s Sidecars, pod, volume string, to []string) (string, error) {
	ask := s.Get
	if len(to) > 0 {
		ask = s.Put
	}
	var answer struct{ Rule, AtStart string }
	b, err := ask(ctx, pod, "/trace-rule?"+url.Values{"volume": {volume}, "rule": to}.Encode())
	if err == nil {
		err = json.Unmarshal(b, &answer)
	}
	if err != nil {
		return "", fmt.Errorf("volume %s of pod %s: %w", volume, pod, err)
	}
	if answer.Rule != answer.AtStart {
		answer.Rule += " (" + answer.AtStart + " again when its sidecar restarts)"
	}
	return answer.Rule, nil
}

// podsOf returns the pods whose sidecars report a volume, and an error for each unreachable pod that
// may also mount it. It fails if no sidecar reports the volume.
func podsOf(ctx context.Context, s Sidecars, volume string) (pods []string, unreachable []error, err error) {
	report, err := s.Status(ctx)
	if err != nil {
		return nil, nil, err
	}
	var known []string
	remote := false
	for _, p := range report.Pods {
		if p.Error != "" {
			unreachable = append(unreachable, fmt.Errorf("pod %s may mount volume %q, but its sidecar is unreachable: %s", p.Name, volume, p.Error))
		}
		for _, v := range p.Volumes {
			if v.Volume == volume {
				pods, remote = append(pods, p.Name), remote || v.Remote
				break
			}
			known = append(known, v.Volume)
		}
	}
	switch {
	case remote:
		return pods, unreachable, nil
	case len(pods) > 0: // no other sidecar serves the volume
		return pods, nil, nil
	}
	missing := fmt.Errorf("no pod of this namespace serves a volume %q; its volumes are: %s; use -n for another namespace",
		volume, cmp.Or(strings.Join(known, ", "), "none"))
	return nil, nil, errors.Join(missing, errors.Join(unreachable...))
}
