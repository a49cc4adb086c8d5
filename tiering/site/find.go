package site

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
)

// Find returns the one volume with a name or an ID that can have standbys.
func Find(ctx context.Context, inv *inventory.Client, name string) (none inventory.Namesake, _ error) {
	all, err := inv.Namesakes(ctx, name)
	if errors.Is(err, catalogue.ErrNoSnapshot) {
		return none, fmt.Errorf("%w: namespace %s has no volume of that name in the bucket; fix: use the namespace, the claim name "+
			"and the bucket of the active site, and wait until its pod has stored a first snapshot", catalogue.ErrNoSnapshot, inv.Tenant)
	} else if err != nil {
		return none, err
	}
	fenced := slices.DeleteFunc(all.Open, func(v inventory.Namesake) bool { return v.Catalogue.Site == nil })
	if len(fenced) == 0 {
		return none, cmp.Or(all.Locked, catalogue.ErrNoSite)
	} else if len(fenced) == 1 && all.Locked == nil {
		return fenced[0], nil
	}
	var choices []string
	for _, v := range fenced {
		choices = append(choices, fmt.Sprintf("%s (last snapshot at %s)", v.Source.Volume, v.Catalogue.Newest().Time.Format(time.RFC3339)))
	}
	return none, errors.Join(fmt.Errorf("several volumes have had that name; fix: use status.id of the active site's Volume, such as %s",
		strings.Join(choices, " or ")), all.Locked)
}
