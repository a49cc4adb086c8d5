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
	"strconv"
	"time"

	"github.com/remora-storage/remora/sidecar/status"
)

// writeBucket writes a line for each thing that there is to say of a volume's bucket.
func writeBucket(w io.Writer, r status.Report) {
	space := "\n"
	for _, p := range r.Pods {
		for _, v := range p.Volumes {
			for _, note := range bucketNotes(&v) {
				fmt.Fprintf(w, "%s%s: %s\n", space, tenant(&p)+v.Volume, note)
				space = ""
			}
		}
	}
}

func bucketNotes(v *status.Volume) (notes []string) {
	local := func(t time.Time) string { return t.Local().Format(time.DateTime) }
	if o := v.BucketOutage; o != nil {
		notes = append(notes, fmt.Sprintf("requests to the bucket have been failing since %s: %s", local(o.Since), o.Error))
	}
	if v.SnapshotError != "" && v.BucketOutage == nil {
		notes = append(notes, "a snapshot is waiting, because its upload fails: "+v.SnapshotError)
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
	if l.Error != "" && v.BucketOutage == nil {
		notes = append(notes, "log shipping fails: "+l.Error)
	}
	return notes
}

// ColdVerdict is what a sidecar has found of the content that a volume has only in the bucket.
type ColdVerdict struct {
	Bytes  int64    `json:"bytes"`
	Lost   []string `json:"lost"` // paths of files
	Damage string   `json:"damage,omitempty"`
	// Elsewhere is set if no snapshot in this bucket lists the content, as with a wrong URL.
	Elsewhere bool `json:"elsewhere,omitempty"`
}

// VerifyCold has a volume's sidecar look for its cold data, and with read download all of it. It returns nil
// if no remora dev on dir has the volume mounted with such data.
func VerifyCold(ctx context.Context, dir, volume string, read bool) (verdict *ColdVerdict, err error) {
	r, _ := Status(ctx, dir) // none need run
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

// AllOnDisk reports whether the remora dev on dir has a volume mounted with none of its content only
// in the bucket.
func AllOnDisk(ctx context.Context, dir, volume string) bool {
	r, _ := Status(ctx, dir) // none need run
	for _, p := range r.Pods {
		for _, v := range p.Volumes {
			if tenant(&p)+v.Volume == volume && v.State == status.Mounted {
				return v.InBucket == 0
			}
		}
	}
	return false
}
