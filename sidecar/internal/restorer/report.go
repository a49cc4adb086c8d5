package restorer

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/webhook/spec"
)

// emitEvent reports the outcome of a restore as a Kubernetes event, if Config.Events is set.
func (v *Volume) emitEvent(ctx context.Context, o podsocket.Outcome) {
	if v.cfg.Events != nil {
		_ = v.cfg.Events.Restored(ctx, v.binding.Name(), o) // best effort; the outcome is also logged
	}
}

func (v *Volume) restoreFailed(ctx context.Context, why error) error {
	loss, _ := errors.AsType[*restore.DataLossError](why)
	err := fmt.Errorf("%s: %w%s", v.annotation(), why, v.restoreAdvice(why, loss))
	outcome := podsocket.Outcome{Failed: true, Message: err.Error()}
	if loss != nil {
		outcome.Message += lostFilesForEvent(loss)
	}
	v.emitEvent(ctx, outcome)
	return err
}

// restoreAdvice returns how a user can get past a failed restore, or "".
func (v *Volume) restoreAdvice(err error, loss *restore.DataLossError) string {
	switch {
	case loss != nil:
		return fmt.Sprintf("; put the objects back into the bucket, or name another snapshot; to restore "+
			`everything else, set %s: "true"`, v.spec.Setting(spec.AttrAcceptDataLoss))
	case errors.Is(err, restore.ErrMetadataLost):
		return "; put the object back into the bucket, or name another snapshot"
	case disk.IsNoSpace(err):
		return fmt.Sprintf("; the restore resumes when node %s has enough free disk space", v.cfg.Node)
	}
	return ""
}

// reportDataLoss reports the data that a restore skipped because of the accept-data-loss
// annotation.
func (v *Volume) reportDataLoss(ctx context.Context, loss *restore.DataLossError) {
	v.cfg.Logger.Warn("volume is restored with data loss", "volume", v.binding.Name(), "err", loss)
	details := fmt.Sprintf("the files were renamed to NAME%s and are listed in /%s",
		snapshot.DamagedSuffix, snapshot.LossReport)
	if v.spec.FSType != "" {
		details = "the file system on this block volume may be corrupt"
	}
	v.emitEvent(ctx, podsocket.Outcome{DataLoss: true, Message: fmt.Sprintf(
		"restored without %s, which read as zeros; %s%s", loss.Summary(), details, lostFilesForEvent(loss))})
}

// lostFilesForEvent lists the first affected files. File names go into events only, never into logs.
func lostFilesForEvent(loss *restore.DataLossError) string {
	const maxBytes = 400 // an event's message is limited to 1 KiB
	var list strings.Builder
	_ = loss.WriteList(&list) // a Builder does not fail
	text := strings.ReplaceAll(strings.TrimSpace(list.String()), "\n", "; ")
	if len(text) > maxBytes {
		text = strings.ToValidUTF8(text[:maxBytes], "") + "..."
	}
	return "; affected: " + text
}

func (v *Volume) whySkipped() string {
	has := "its existing data"
	if v.binding.Object().RestoredFrom != "" {
		has = fmt.Sprintf("the data restored from %q", v.binding.Object().RestoredFrom)
	}
	return fmt.Sprintf("%s applies only to a new volume, so %s keeps %s; to restore it, %s; otherwise "+
		"remove the annotation", v.annotation(), v.binding.Name(), has, v.howToStartOver())
}

func (v *Volume) howToStartOver() string {
	if v.cfg.InCluster {
		return "use another workload name, or kubectl remora snapshot revert, which first saves the current data"
	}
	return "use another --dir or another workload name"
}

// annotation returns the volume's "from" annotation with its value, for messages.
func (v *Volume) annotation() string {
	if v.spec.Bucket.Lazy {
		return fmt.Sprintf("the dataSource of claim %s (snapshot %s)", v.spec.Claim, v.spec.Bucket.From)
	}
	return fmt.Sprintf("%s %q", v.spec.Setting(spec.AttrFrom), v.spec.Bucket.From)
}
