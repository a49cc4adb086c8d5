// Package standbys implements the `kubectl remora` commands that show standbys and switch between sites.
package standbys

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"text/tabwriter"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cmd/internal/admin"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/volume"
)

// StandbyStatus is one row of `kubectl remora standby status`.
type StandbyStatus struct {
	Claim            string            `json:"claim"`
	Role             v1alpha1.SiteRole `json:"role"`
	ActiveSite       string            `json:"activeSite,omitempty"`
	RecoverableUntil time.Time         `json:"recoverableUntil,omitzero"`
	LagSeconds       *float64          `json:"lagSeconds,omitempty"`
	LocalCopy        string            `json:"localCopy,omitempty"`
	Message          string            `json:"message,omitempty"`
}

// Lag formats LagSeconds, or returns "-".
func (s StandbyStatus) Lag() string {
	if s.LagSeconds == nil {
		return "-"
	}
	return (time.Duration(math.Ceil(*s.LagSeconds)) * time.Second).String()
}

// Until formats RecoverableUntil, or returns "-".
func (s StandbyStatus) Until() string {
	if s.RecoverableUntil.IsZero() {
		return "-"
	}
	return s.RecoverableUntil.UTC().Format(time.RFC3339)
}

func standbyStatusOf(o *v1alpha1.VolumeObject, now time.Time) StandbyStatus {
	s := &o.Status.Standby
	row := StandbyStatus{Claim: admin.ClaimOrName(o), Role: s.Role, ActiveSite: fmt.Sprintf("%.8s", s.ActiveSite),
		Message: cmp.Or(s.Message, s.Keeper.Report.Error)}
	switch {
	case s.Role == "":
		row.Message = "the volume needs a class with spec.standby, a first mount, and this release on all of its nodes"
	case s.Role == v1alpha1.SiteSuperseded:
		row.Message = volume.ActivityOf(o).Admit(volume.ToMount).Err().Error()
	case s.Released():
		row.ActiveSite = "none (demoted)"
	case s.ActiveSite != "" && s.ActiveSite == s.Site:
		row.ActiveSite += " (this one)"
	}
	if lag, known := o.StandbyLag(now); known && s.Role == v1alpha1.SiteStandby {
		if row.LagSeconds = new(lag.Seconds()); !s.Released() {
			row.RecoverableUntil = s.RecoverableUntil.Time
		}
	}
	switch node := volume.ActivityOf(o).Worker; {
	case node == "" || !o.IsStandby():
	case !s.Keeper.Report.Ready:
		row.LocalCopy = "updating on " + node
	case s.Keeper.Warm:
		row.LocalCopy = "warm on " + node
	default:
		row.LocalCopy = "outdated on " + node
	}
	return row
}

// Selection names claims, or selects them by label. The zero value selects all that have a standby role.
type Selection struct {
	Names    []string
	Selector labels.Selector // nil means none
}

// selectVolumes returns the selected Volumes, sorted by ID. That order is the same at every site.
func selectVolumes(ctx context.Context, c *admin.Cluster, s Selection) (chosen []*v1alpha1.VolumeObject, _ error) {
	if s.Selector != nil {
		var claims corev1.PersistentVolumeClaimList
		if err := c.Objects.List(ctx, &claims, client.InNamespace(c.Namespace), client.MatchingLabelsSelector{Selector: s.Selector}); err != nil {
			return nil, err
		} else if len(claims.Items) == 0 {
			return nil, fmt.Errorf("no claim in namespace %s matches %q; fix: see kubectl get pvc --show-labels", c.Namespace, s.Selector)
		}
		for _, claim := range claims.Items {
			s.Names = append(s.Names, claim.Name)
		}
	}
	for _, name := range s.Names {
		o, err := c.VolumeOrClaim(ctx, name)
		if err != nil {
			return nil, err
		}
		chosen = append(chosen, o)
	}
	if len(s.Names) == 0 {
		var all v1alpha1.VolumeObjectList
		if err := c.Objects.List(ctx, &all, client.InNamespace(c.Namespace)); err != nil {
			return nil, err
		}
		for i, o := range all.Items {
			if o.Status.Standby.Role != "" {
				chosen = append(chosen, &all.Items[i])
			}
		}
	}
	slices.SortFunc(chosen, func(a, b *v1alpha1.VolumeObject) int { return cmp.Compare(a.ID(), b.ID()) })
	return slices.CompactFunc(chosen, func(a, b *v1alpha1.VolumeObject) bool { return a.UID == b.UID }), nil
}

// Standbys returns the status of the selected claims, by name.
func Standbys(ctx context.Context, c *admin.Cluster, s Selection) ([]StandbyStatus, error) {
	all, err := selectVolumes(ctx, c, s)
	rows := []StandbyStatus{}
	for _, o := range all {
		rows = append(rows, standbyStatusOf(o, time.Now()))
	}
	slices.SortFunc(rows, func(a, b StandbyStatus) int { return cmp.Compare(a.Claim, b.Claim) })
	return rows, err
}

// PrintStandbys prints the result of Standbys.
func PrintStandbys(ctx context.Context, c *admin.Cluster, s Selection, asJSON bool) error {
	rows, err := Standbys(ctx, c, s)
	switch {
	case err != nil:
		return err
	case asJSON:
		return c.PrintJSON(rows)
	case len(rows) == 0:
		c.PrintLine("no volume in %s is a standby or can have one; see docs/backup/standby.md", c.Namespace)
		return nil
	}
	table := tabwriter.NewWriter(c.Out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "CLAIM\tROLE\tACTIVE SITE\tRECOVERABLE UNTIL\tLAG\tLOCAL COPY")
	for _, r := range rows {
		plain.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\n", r.Claim, cmp.Or(r.Role, "-"), cmp.Or(r.ActiveSite, "-"), r.Until(), r.Lag(), cmp.Or(r.LocalCopy, "-"))
	}
	err = table.Flush()
	for _, r := range rows {
		if r.Message != "" {
			c.PrintLine("%s: %s", r.Claim, r.Message)
		}
	}
	return err
}
