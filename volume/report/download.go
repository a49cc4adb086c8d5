package report

import (
	"fmt"
	"time"
)

// Download is the progress of a replica of a lazily restored volume, over the last 30 seconds.
type Download struct {
	Total     int64 `json:"total"`     // bytes of content
	Remaining int64 `json:"remaining"` // bytes that are not on the replica's disk yet
	Rate      int64 `json:"rate"`      // bytes received per second
	// ETASeconds is the estimated time until the download ends; 0 if it is unknown.
	ETASeconds int64 `json:"etaSeconds"`
	// FromBucket is set for the replica that reads the bucket. The others copy from that replica.
	FromBucket bool            `json:"fromBucket"`
	Problem    DownloadProblem `json:"problem,omitempty"`
	// Error has the details of Problem. The reports of nodes omit it.
	Error string `json:"error,omitempty"`
}

// DownloadProblem is why a download is slow or cannot finish. It is empty if there is no problem.
type DownloadProblem string

// The problems of a download.
const (
	DownloadBucketSlow    DownloadProblem = "BucketSlow"
	DownloadBucketFailing DownloadProblem = "BucketFailing"
	DownloadSourceLost    DownloadProblem = "SourceLost"
	DownloadDiskFull      DownloadProblem = "DiskFull"
)

// SlowBucketRate is the number of bytes per second below which a bucket counts as slow.
const SlowBucketRate = 10 << 20

// Blocks reports whether the download cannot finish while it has the problem.
func (p DownloadProblem) Blocks() bool { return p != "" && p != DownloadBucketSlow }

// Describe returns the problem as part of a sentence.
func (p DownloadProblem) Describe() string {
	switch p {
	case DownloadBucketSlow:
		return fmt.Sprintf("the bucket is slow: it delivers less than %d MiB/s", SlowBucketRate>>20)
	case DownloadBucketFailing:
		return "the bucket is unreachable or rejects requests"
	case DownloadSourceLost:
		return "objects of the source snapshot are missing or corrupt"
	case DownloadDiskFull:
		return "the replica's disk is full"
	}
	return string(p)
}

// Fix returns what a user can do about the problem.
func (p DownloadProblem) Fix() string {
	const resumes = "; the download resumes automatically, and no write is lost"
	switch p {
	case DownloadBucketSlow:
		return "no action is needed, but reads of data that is not downloaded yet wait for the bucket"
	case DownloadBucketFailing:
		return "check the bucket, its credentials and the network" + resumes
	case DownloadSourceLost:
		return "put the objects back into the bucket, or overwrite or delete the affected files; " +
			"until then, reads of the affected data fail with EIO"
	case DownloadDiskFull:
		return "free space on that disk" + resumes
	}
	return ""
}

// Progress returns a summary such as "300 of 2048 MiB at 5.0 MiB/s, 5m50s left".
func (d Download) Progress() string {
	text := fmt.Sprintf("%d of %d MiB at %.1f MiB/s", (d.Total-d.Remaining)>>20, (d.Total+1<<20-1)>>20, float64(d.Rate)/(1<<20))
	if d.ETASeconds > 0 {
		text += fmt.Sprintf(", %v left", time.Duration(min(d.ETASeconds, 1e9))*time.Second)
	}
	return text
}

// String returns the progress and the problem as a sentence about the volume.
func (d Download) String() string {
	text := "downloading its source snapshot: " + d.Progress()
	if !d.FromBucket {
		text = "copying its source snapshot between replicas: " + d.Progress()
	}
	if d.Problem != "" {
		text += "; " + d.Problem.Describe()
	}
	if d.Error != "" {
		text += " (" + d.Error + ")"
	}
	return text
}
