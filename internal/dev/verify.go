package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/remora-storage/remora/sidecar/status"
)

// Verdict is a sidecar's response to /verify.
type Verdict struct {
	Index    uint64          `json:"index"` // log index at which the replicas were compared
	Same     bool            `json:"same"`
	Replicas []ReplicaDigest `json:"replicas"`
}

// ReplicaDigest is one replica's part of a Verdict.
type ReplicaDigest struct {
	Replica  string    `json:"replica"`
	Digest   string    `json:"digest,omitempty"`
	Err      string    `json:"error,omitempty"`
	Scrubbed *Scrubbed `json:"scrubbed,omitempty"` // nil unless a scrub was requested
}

// Scrubbed is the result of scrubbing one replica.
type Scrubbed struct {
	Bytes  int64 `json:"bytes"`  // bytes read
	Bad    int64 `json:"bad"`    // corrupt blocks of 4 KiB
	Healed int64 `json:"healed"` // corrupt blocks that were repaired
	// Cached is the reason why content may have been read from memory instead of the disk. It is
	// empty if the disk was read.
	Cached string `json:"cached,omitempty"`
}

// Verify compares the replicas of a volume in a running `remora dev`. It tries each process that
// serves a replica until one succeeds.
func Verify(ctx context.Context, dir, volume string, scrub bool) (Verdict, error) {
	var v Verdict
	report, err := Status(ctx, dir)
	if err != nil {
		return v, err
	}
	abs, err := filepath.Abs(dir)
	if err == nil {
		abs, err = filepath.EvalSymlinks(abs)
	}
	if err != nil {
		return v, fmt.Errorf("--dir %s: %w", dir, err)
	}
	var tried []error
	for _, pod := range report.Pods {
		for _, h := range pod.Hosted {
			if tenant(&pod)+h.Volume != volume {
				continue
			}
			query := url.Values{"volume": {h.Volume}}
			if scrub {
				query.Set("scrub", "1")
			}
			var b bytes.Buffer
			err := call(ctx, layout(abs).sidecar(pod.Name), http.MethodGet, "/verify?"+query.Encode(), &b)
			if err == nil {
				return v, json.Unmarshal(b.Bytes(), &v)
			}
			tried = append(tried, fmt.Errorf("%s: %w", pod.Name, err))
		}
	}
	if len(tried) == 0 {
		return v, explainUnserved(&report, volume)
	}
	return v, errors.Join(tried...)
}

// explainUnserved returns the reason why no process can verify a volume: it has a single replica,
// its replicas are not online, or it does not exist.
func explainUnserved(report *status.Report, volume string) error {
	var known []string
	for _, p := range report.Pods {
		for _, h := range p.Hosted {
			known = append(known, tenant(&p)+h.Volume)
		}
		for _, v := range p.Volumes {
			switch known = append(known, tenant(&p)+v.Volume); {
			case tenant(&p)+v.Volume != volume:
			case len(v.Replicas) < 2:
				return fmt.Errorf("the volume has one replica, so there is nothing to compare; use `remora check` "+
					"for offline replicas, or `remora dev replicas %s 3` to add replicas", volume)
			case v.State == status.Mounted:
				return errors.New("the other replicas are still being created; retry when remora status shows them in sync")
			default:
				return fmt.Errorf("no replica of the volume is online (state %s); see remora status", v.State)
			}
		}
	}
	slices.Sort(known)
	return fmt.Errorf("%w %q; there are: %s", errUnknownVolume, volume, strings.Join(slices.Compact(known), ", "))
}
