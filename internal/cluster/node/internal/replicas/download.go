package replicas

import (
	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/volume/health"
	"github.com/remora-storage/remora/volume/report"
)

// downloadSteps is the number of progress events in a download.
const downloadSteps = 10

// reportDownload records the events about a replica's download, and returns the download without its
// error message. A sidecar chooses all values.
func (h *Handler) reportDownload(o *v1alpha1.VolumeObject, r *health.Replica) *report.Download {
	d, node := *r.Download, h.s.cfg.Node
	switch {
	case d.Problem.Blocks():
		details := ""
		if d.Error != "" {
			details = " (" + d.Error[:min(len(d.Error), 500)] + ")"
		}
		h.s.volumeEvent(o, true, "DownloadFailed", "the replica on node %s cannot download the source snapshot, because %s%s; fix: %s",
			node, d.Problem.Describe(), details, d.Problem.Fix())
	case d.Problem != "":
		h.s.volumeEvent(o, true, "DownloadSlow", "the download of the source snapshot takes long, because %s; %s",
			d.Problem.Describe(), d.Problem.Fix())
	}
	if step := downloadStep(&d); step >= 0 && step != downloadStep(h.lastDownload(r.ID)) {
		h.s.volumeEvent(o, false, "Downloading", "node %s is downloading the source snapshot: %s", node, d.Progress())
	}
	d.Error = ""
	return &d
}

// downloadStep returns which part of a download is in progress, or -1 if the replica does not read the
// bucket or has no estimate.
func downloadStep(d *report.Download) int64 {
	if d == nil || !d.FromBucket || d.ETASeconds == 0 {
		return -1
	}
	return max(d.Total-d.Remaining, 0) / max(d.Total/downloadSteps, 1)
}

// lastDownload returns a replica's download in the process's previous report, or nil.
func (h *Handler) lastDownload(replica string) *report.Download {
	for _, r := range h.s.reports.Latest(h.process).Replicas {
		if r.ID == replica {
			return r.Download
		}
	}
	return nil
}
