package standbys

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/volume"
)

// Switchover is a request to promote or demote claims.
type Switchover struct {
	Selection
	Action volume.SiteAction
	At     time.Time     // only with volume.ForcePromote; zero means the newest time that all claims cover
	Wait   time.Duration // for each step
}

// Switch requests a promotion or a demotion for one claim after another, and then waits for all. If two sites
// race, one of them is refused the first claim and leaves the others alone.
func Switch(ctx context.Context, c *admin.Cluster, r Switchover) error {
	all, err := selectVolumes(ctx, c, r.Selection)
	if err != nil {
		return err
	}
	for _, o := range all {
		if row := standbyStatusOf(o, time.Now()); row.Role == "" || row.Role == v1alpha1.SiteImporting {
			return fmt.Errorf("%s is neither a standby nor active: %s", row.Claim, cmp.Or(plain.Line(row.Message), "it is being imported"))
		}
	}
	if r.Action == volume.ForcePromote {
		if r.At, err = announceLoss(c, all, r.At); err != nil {
			return err
		}
	}
	for _, o := range all {
		if err := requestSwitch(ctx, c, o, r); err != nil {
			return withClaim(o, err)
		}
	}
	want := v1alpha1.SiteActive
	if r.Action == volume.Demote || r.Action == volume.Discard {
		want = v1alpha1.SiteStandby
	}
	for _, o := range all {
		if err := awaitSwitch(ctx, c, o, r.Wait, func(now *v1alpha1.VolumeObject) bool { return now.Status.Standby.Role == want }); err != nil {
			return withClaim(o, err)
		}
		if r.Action == volume.Forget {
			c.PrintLine("%s: the pins of former sites are released", admin.ClaimOrName(o))
		} else {
			c.PrintLine("%s: %s", admin.ClaimOrName(o), want)
		}
	}
	return nil
}

// withClaim prefixes an error with the name of a volume's claim, unless it starts with that name.
func withClaim(o *v1alpha1.VolumeObject, err error) error {
	if strings.HasPrefix(err.Error(), admin.ClaimOrName(o)+" ") {
		return err
	}
	return fmt.Errorf("%s: %w", admin.ClaimOrName(o), err)
}

// announceLoss prints what a forced promotion keeps, and returns its time. Zero means the newest state.
func announceLoss(c *admin.Cluster, all []*v1alpha1.VolumeObject, at time.Time) (_ time.Time, err error) {
	lossy := slices.DeleteFunc(slices.Clone(all), func(o *v1alpha1.VolumeObject) bool { return !o.IsStandby() || o.Status.Standby.Released() })
	if at.IsZero() && len(lossy) > 0 && len(all) > 1 {
		if at, err = commonTime(all); err != nil {
			return at, err
		}
	}
	if !at.IsZero() { // a demoted claim goes back to that time too
		lossy = slices.DeleteFunc(slices.Clone(all), func(o *v1alpha1.VolumeObject) bool { return !o.IsStandby() })
	}
	for _, o := range lossy {
		if until := cmp.Or(at, standbyStatusOf(o, time.Now()).RecoverableUntil); !until.IsZero() {
			c.PrintLine("%s: writes after %s (%v ago) can be lost", admin.ClaimOrName(o), until.UTC().Format(time.RFC3339Nano),
				max(0, time.Since(until)).Round(time.Second))
		}
	}
	return at, nil
}

// maxSpread is how far the common time of several claims may precede the newest time of one of them.
const maxSpread = 2 * time.Minute

// commonTime returns the newest time that all volumes can be promoted to. If the last request has promoted some
// of them, it returns the time of that request. maxSpread applies to that time too, because the request
// may belong to an unrelated, earlier promotion.
func commonTime(all []*v1alpha1.VolumeObject) (common time.Time, _ error) {
	var newest, requested time.Time
	var ends []string
	for _, o := range all {
		s := &o.Status.Standby
		if r, _ := volume.ParseSiteRequest(s.Request); !r.At.IsZero() && s.Refusal == "" && s.Role != v1alpha1.SiteStandby {
			requested = cmp.Or(requested, r.At)
			ends = append(ends, admin.ClaimOrName(o)+": already promoted to "+r.At.UTC().Format(time.RFC3339))
			continue
		}
		for _, w := range s.Windows {
			lacks := func(other *v1alpha1.VolumeObject) bool {
				return !slices.ContainsFunc(other.Status.Standby.Windows, func(its v1alpha1.RecoveryWindow) bool {
					return !its.From.After(w.Until.Time) && !w.Until.After(its.Until.Time)
				})
			}
			if w.Until.After(common) && !slices.ContainsFunc(all, lacks) {
				common = w.Until.Time
			}
			if w.Until.After(newest) {
				newest = w.Until.Time
			}
		}
		ends = append(ends, admin.ClaimOrName(o)+": "+standbyStatusOf(o, newest).Until())
	}
	const separately = "promote them one by one if they need not be consistent"
	if common = cmp.Or(requested, common); common.IsZero() {
		return common, fmt.Errorf("the claims have no recent time in common (%s); fix: choose an earlier one with --at, or %s",
			strings.Join(ends, ", "), separately)
	} else if newest.Sub(common) > maxSpread {
		return common, fmt.Errorf("the common time of the claims discards %v of shipped writes (%s); fix: confirm it with --at %s, or %s",
			newest.Sub(common).Round(time.Second), strings.Join(ends, ", "), common.UTC().Format(time.RFC3339Nano), separately)
	}
	return common, nil
}

// requestSwitch annotates a Volume until the controller has answered. For a promotion, it also waits until the
// bucket names this site.
func requestSwitch(ctx context.Context, c *admin.Cluster, seen *v1alpha1.VolumeObject, r Switchover) error {
	sent := ""
	answered, err := admin.Await(ctx, r.Wait, func() (bool, error) {
		o, err := c.Volume(ctx, seen.Name)
		switch {
		case err != nil || sent != "" && o.Status.Standby.Request == sent:
			return true, err
		case sent != "" && o.Annotations[v1alpha1.AnnotationStandby] == sent:
			return false, nil
		case r.Action == volume.ForcePromote && o.Status.Standby.ActiveToken != seen.Status.Standby.ActiveToken:
			return true, errors.New("the active site has just changed; fix: check kubectl remora standby status")
		}
		sent = volume.SiteRequest{Action: r.Action, Generation: o.Status.Generation, At: r.At}.String()
		return false, c.Annotate(ctx, o, v1alpha1.AnnotationStandby, sent)
	})
	if err != nil {
		return err
	} else if !answered {
		return errors.New("the controller has not answered the request; fix: see kubectl remora doctor")
	}
	return awaitSwitch(ctx, c, seen, r.Wait, func(o *v1alpha1.VolumeObject) bool {
		return o.Status.Standby.Role != v1alpha1.SitePromoting || o.Status.Standby.ActiveToken == o.Status.Group
	})
}

// awaitSwitch prints the progress of a request until done, or until the request is refused.
func awaitSwitch(ctx context.Context, c *admin.Cluster, o *v1alpha1.VolumeObject, limit time.Duration, done func(*v1alpha1.VolumeObject) bool) error {
	shown := ""
	ended, err := admin.Await(ctx, limit, func() (bool, error) {
		now, err := c.Volume(ctx, o.Name)
		if err != nil {
			return false, err
		}
		switch s := &now.Status.Standby; {
		case s.Refusal != "" || s.Role == v1alpha1.SiteSuperseded:
			return false, errors.New(plain.Line(cmp.Or(s.Refusal, standbyStatusOf(now, time.Now()).Message)))
		case done(now):
			return true, nil
		case s.Message != "" && s.Message != shown:
			shown = s.Message
			c.PrintLine("%s: %s", admin.ClaimOrName(o), shown)
		}
		return false, nil
	})
	if err == nil && !ended {
		err = fmt.Errorf("not finished after %v, but the controller continues; see kubectl remora standby status", limit)
	}
	return err
}
