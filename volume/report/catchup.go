package report

import (
	"fmt"
	"time"
)

// CatchUp is the progress of a replica that is not in sync, over the last few seconds.
type CatchUp struct {
	Remaining int64 `json:"remaining"` // bytes of content and log still to fetch; the log part is an estimate
	Rate      int64 `json:"rate"`      // bytes received per second
	// ETASeconds is the estimated time until it is in sync; 0 while Remaining is not shrinking.
	ETASeconds int64 `json:"etaSeconds"`
}

// String returns a summary such as "1200 MiB at 85 MiB/s, 14s left".
func (c CatchUp) String() string {
	text := fmt.Sprintf("%d MiB at %d MiB/s", (c.Remaining+1<<20-1)>>20, (c.Rate+1<<19)>>20)
	if c.ETASeconds == 0 {
		return text + ", not gaining"
	}
	return fmt.Sprintf("%s, %v left", text, time.Duration(c.ETASeconds)*time.Second)
}
