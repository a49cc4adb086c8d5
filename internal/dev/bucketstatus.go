package dev

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/remora-storage/remora/sidecar/status"
)

// writeBucket writes each volume's tiering figures, bucket outages, upload errors and log shipping
// status, one per line.
func writeBucket(w io.Writer, r status.Report) {
	space := "\n"
	for _, p := range r.Pods {
		for _, v := range slices.Concat(p.Volumes, p.Owned) {
			for _, note := range bucketNotes(&v) {
				fmt.Fprintf(w, "%s%s: %s\n", space, tenant(&p)+v.Volume, note)
				space = ""
			}
		}
	}
}

func bucketNotes(v *status.Volume) (notes []string) {
	local := func(t time.Time) string { return t.Local().Format(time.DateTime) }
	if v.Download != nil {
		notes = append(notes, v.Download.String())
	}
	if v.Tiering != nil {
		notes = append(notes, v.Tiering.String())
	}
	if o := v.BucketOutage; o != nil {
		notes = append(notes, fmt.Sprintf("requests to the bucket have been failing since %s: %s", local(o.Since), o.Error))
	}
	if v.SnapshotError != "" && v.BucketOutage == nil {
		notes = append(notes, "a snapshot is waiting, because its upload fails: "+v.SnapshotError)
	}
	if v.BucketScrub != nil {
		if text, fix := v.BucketScrub.Problem(); text != "" {
			notes = append(notes, text+"; fix: "+fix)
		}
	}
	l := cmp.Or(v.Log, &status.Log{})
	if !l.Until.IsZero() {
		notes = append(notes, "the log is shipped up to "+local(l.Until))
	}
	if l.Gap != "" {
		notes = append(notes, "the shipped log has a GAP: "+l.Gap)
	} else if l.Gaps > 0 {
		notes = append(notes, fmt.Sprint("gaps in the shipped log: ", l.Gaps, "; see remora snapshot list"))
	}
	if l.Superseded {
		notes = append(notes, "SUPERSEDED: writes fail, because another site was promoted; see docs/backup/standby.md")
	} else if l.Error != "" && v.BucketOutage == nil {
		notes = append(notes, "log shipping fails: "+l.Error)
	}
	return notes
}

// ColdVerdict is the result of a sidecar's check of a volume's cold data, which is content that
// exists only in the bucket.
type ColdVerdict struct {
	Bytes  int64    `json:"bytes"`
	Lost   []string `json:"lost"` // paths of the files with missing content
	Damage string   `json:"damage,omitempty"`
	// Elsewhere is set if no snapshot in this bucket lists the content, as with a wrong URL.
	Elsewhere bool `json:"elsewhere,omitempty"`
}

// VerifyCold makes a volume's sidecar check that its cold data exists in the bucket. If read is
// set, the sidecar also downloads all of it. VerifyCold returns nil unless a `remora dev` on dir
// has the volume mounted and the volume has cold data.
func VerifyCold(ctx context.Context, dir, volume string, read bool) (verdict *ColdVerdict, err error) {
	// Ignore errors, because `remora dev` need not be running.
	r, _ := Status(ctx, dir)
	for _, p := range r.Pods {
		for _, v := range p.Volumes {
			if tenant(&p)+v.Volume != volume || v.InBucket == 0 || v.State != status.Mounted {
				continue
			}
			var b bytes.Buffer
			query := url.Values{"volume": {v.Volume}, "read": {strconv.FormatBool(read)}}.Encode()
			if err = call(ctx, layout(dir).sidecar(p.Name), http.MethodGet, "/verify-cold?"+query, &b); err == nil {
				err = json.Unmarshal(b.Bytes(), &verdict)
			}
		}
	}
	return verdict, err
}

// AllOnDisk reports whether the `remora dev` on dir has the volume mounted and all of its content
// is on local disk.
func AllOnDisk(ctx context.Context, dir, volume string) bool {
	// Ignore errors, because `remora dev` need not be running.
	r, _ := Status(ctx, dir)
	for _, p := range r.Pods {
		for _, v := range p.Volumes {
			if tenant(&p)+v.Volume == volume && v.State == status.Mounted {
				return v.InBucket == 0
			}
		}
	}
	return false
}
