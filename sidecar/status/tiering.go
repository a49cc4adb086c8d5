package status

import (
	"fmt"
	"math"
	"math/bits"
)

// Tiering describes where the data of a volume is, as seen from the pod's node.
type Tiering struct {
	LocalBytes uint64 `json:"localBytes"` // data on the node's disk
	ColdBytes  uint64 `json:"coldBytes"`  // data that is only in the bucket
	// HitRate is the share of Reads that did not wait for the bucket, from 0 to 1. It is null if
	// there were no reads.
	HitRate *float64 `json:"hitRate"`
	// Reads counts the reads in the last WindowSeconds, without those served by the page cache.
	Reads         uint64 `json:"reads"`
	WindowSeconds int    `json:"windowSeconds"`
}

// HitPercent formats HitRate, or returns "" if there were no reads. It rounds down, so that "100%"
// means no misses.
func (t *Tiering) HitPercent() string {
	if t.HitRate == nil {
		return ""
	}
	return fmt.Sprintf("%g%%", math.Floor(*t.HitRate*1000+1e-9)/10)
}

// Window formats WindowSeconds.
func (t *Tiering) Window() string { return fmt.Sprint(t.WindowSeconds/60, " minutes") }

func (t *Tiering) String() string {
	reads := "no reads"
	if t.HitRate != nil {
		reads = fmt.Sprintf("hit rate %s of %d reads", t.HitPercent(), t.Reads)
	}
	return fmt.Sprintf("%s local, %s cold; %s in the last %s",
		FormatBytes(t.LocalBytes), FormatBytes(t.ColdBytes), reads, t.Window())
}

// Warming is one line of the response to POST /warm. The sidecar sends several lines a second. The
// last line has Finished or Error set. Closing the connection stops the download.
type Warming struct {
	Total      uint64 `json:"total"`      // size of the selection; 0 until it is known
	Done       uint64 `json:"done"`       // bytes of the selection that are known to be on disk
	Downloaded uint64 `json:"downloaded"` // the part of Done that was cold
	Finished   bool   `json:"finished,omitempty"`
	Error      string `json:"error,omitempty"`
}

// FormatBytes formats a size with one decimal, as in "1.5 GiB".
func FormatBytes(n uint64) string {
	if n < 1024 {
		return fmt.Sprint(n, " B")
	}
	power := (bits.Len64(n) - 1) / 10
	return fmt.Sprintf("%.1f %ciB", float64(n)/float64(uint64(1)<<(10*power)), "KMGTPE"[power-1])
}
