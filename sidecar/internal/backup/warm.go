package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/remora-storage/remora/sidecar/status"
	"github.com/remora-storage/remora/tiering/cold"
)

// progressEvery is the interval between the lines of a response to POST /warm.
const progressEvery = 200 * time.Millisecond

// ServeWarm prefetches the volume, or the file or directory in the parameter path, and responds with
// lines of status.Warming.
func (v *Volume) ServeWarm(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/x-ndjson")
	var p cold.Progress
	path, result := r.FormValue("path"), make(chan error, 1)
	go func() { result <- v.warm(r.Context(), path, &p) }()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for last := false; !last; {
		var line status.Warming
		select {
		case <-tick.C:
		case err := <-result:
			if last, line.Finished = true, err == nil; err != nil {
				line.Error = err.Error()
			}
		}
		line.Downloaded, line.Done, line.Total = uint64(p.Downloaded.Load()), uint64(p.Done.Load()), uint64(p.Total.Load())
		// If the client has disconnected, the request's context is canceled.
		_ = json.NewEncoder(w).Encode(line)
		_ = http.NewResponseController(w).Flush()
	}
}

func (v *Volume) warm(ctx context.Context, path string, p *cold.Progress) error {
	isBlock := v.spec.FSType != ""
	if path != "" && isBlock {
		return fmt.Errorf("cannot select %q in a block volume, whose files are inside its %s file system; "+
			"omit PATH to warm the whole volume, or read the files in the pod", path, v.spec.FSType)
	}
	t := v.s.tiers.Get(v.binding.Name())
	if t == nil {
		return errors.New("the volume has no bucket, so all of its data is on disk already; " +
			"only a volume that evicts or is being restored lazily needs warming")
	}
	return withWarmAdvice(t.Prefetch(ctx, path, p), isBlock)
}

// withWarmAdvice adds the fix to an error of cold.Tier.Prefetch.
func withWarmAdvice(err error, isBlock bool) error {
	var large *cold.TooLargeError
	switch {
	case errors.As(err, &large):
		bound, fix := "the node's disk can keep", "free disk space on the node"
		if large.Limit > 0 {
			bound = "evictAbove (" + status.FormatBytes(uint64(large.Limit)) + ") keeps"
			fix = "raise evictAbove in the volume's class"
		}
		if !isBlock {
			fix = "give a smaller PATH, or " + fix
		}
		return fmt.Errorf("the selection has %s, but %s at most %s of it; %s",
			status.FormatBytes(uint64(large.Bytes)), bound, status.FormatBytes(uint64(max(large.Allowed, 0))), fix)
	case errors.Is(err, cold.ErrDiskFull):
		return fmt.Errorf("%w; free disk space on the pod's node, and run the command again to continue", err)
	case errors.Is(err, context.Canceled):
		return errors.New("the replica is closing or receiving a state transfer; run the command again to continue")
	case errors.Is(err, cold.ErrDownload):
		return fmt.Errorf("%w; check the bucket and its credentials (docs/operate/troubleshooting.md), "+
			"and run the command again to continue", err)
	}
	return err
}
