package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/internal/dev"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/tiering/restore"
	"github.com/remora-storage/remora/tiering/snapshot"
)

// exitDataLoss is the exit status of a restore that created its volume without some of the data.
const exitDataLoss = 3

// resumeCommand returns the command line that resumes the restore of s from any working directory,
// even while `remora dev` is stopped. It names the exact snapshot or point in time, because the
// meaning of "latest" and "-10m" changes over time, and a restore of a different state starts over.
func (r *restoreFlags) resumeCommand(ctx context.Context, volume string, s *restore.Snapshot) (string, error) {
	words := []string{"remora", "restore", fmt.Sprintf("%s@%d", volume, s.Number)}
	if s.Records > 0 {
		words = []string{"remora", "restore", volume, "--at", restore.FormatTime(s.Time.UTC())}
	}
	dir, err := filepath.Abs(r.dir)
	if err != nil {
		return "", err
	}
	url := r.bucket
	if url == "" {
		access, err := dev.AccessOf(ctx, r.dir)
		if url = access.URL; err != nil {
			return "", err
		}
	}
	words = append(words, "--to", r.to, "--dir", dir, "--bucket", url)
	if r.key != "" {
		key, err := filepath.Abs(r.key)
		if err != nil {
			return "", err
		}
		words = append(words, "--key", key)
	}
	if r.id != "" {
		words = append(words, "--id", r.id)
	}
	if r.lazy {
		words = append(words, "--lazy")
	}
	if r.acceptDataLoss {
		words = append(words, "--accept-data-loss")
	}
	return dev.CommandLine(words...), nil
}

// unfinished adds recovery advice to the error of a restore that failed after it had begun. If data
// is missing from the bucket, it writes the affected files to out.
func (r *restoreFlags) unfinished(ctx context.Context, out io.Writer, err error, resume string) error {
	const other = "restore another snapshot that `remora bucket verify` reports as ok"
	advice := fmt.Sprintf("to resume, run `%s`", resume)
	var loss *restore.DataLossError
	switch {
	case ctx.Err() != nil:
		err = errors.New("interrupted")
	case errors.As(err, &loss):
		if err := writeLoss(out, loss); err != nil {
			return err
		}
		advice = fmt.Sprintf("put the objects back into the bucket and run the command again, or %s; "+
			"to restore everything except the listed ranges, run `%s --accept-data-loss`", other, resume)
	case errors.Is(err, restore.ErrMetadataLost):
		advice = "put the object back into the bucket and run the command again, or " + other
	case disk.IsNoSpace(err):
		advice = fmt.Sprintf("after freeing disk space, resume with `%s`", resume)
	}
	// The same call has already succeeded in resumeCommand.
	dir, _ := filepath.Abs(r.dir)
	return fmt.Errorf("%w; volume %s was not created, and its pod will not start; %s; to discard the restore, run `%s`",
		err, r.to, advice, dev.AbortCommand(dir, r.to))
}

// reportLoss lists what a completed restore has lost, and returns the error with exitDataLoss.
func (r *restoreFlags) reportLoss(out io.Writer, loss *restore.DataLossError) error {
	return &exitError{exitDataLoss, errors.Join(fmt.Errorf("volume %s was created without %s; the listed "+
		"ranges read as zeros; unless it is a block volume, the files were renamed to NAME%s and are listed in /%s",
		r.to, loss.Summary(), snapshot.DamagedSuffix, snapshot.LossReport), writeLoss(out, loss))}
}

func writeLoss(out io.Writer, loss *restore.DataLossError) error {
	w := bufio.NewWriter(out)
	for _, cause := range loss.Causes {
		plain.Fprintf(w, "# %v\n", cause)
	}
	return errors.Join(loss.WriteList(w), w.Flush())
}

func (r *restoreFlags) runAbort(ctx context.Context, out io.Writer) error {
	if !volumeName.MatchString(r.to) {
		return fmt.Errorf("--to %q: --abort needs the name of the volume that was being restored, "+
			"for example --to data-copy-0", r.to)
	}
	if err := dev.AbortRestore(ctx, r.dir, r.to); err != nil {
		return fmt.Errorf("abort the restore to %s: %w", r.to, err)
	}
	_, err := plain.Fprintf(out, "The restore to %s was discarded. A pod that uses this volume will start empty, "+
		"unless it has the \"from\" annotation.\n", r.to)
	return err
}
