package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/cmd/internal/doctor"
	"github.com/remora-storage/remora/cmd/internal/progress"
	"github.com/remora-storage/remora/internal/cluster/controller/reader"
	"github.com/remora-storage/remora/internal/cluster/controller/rules"
	"github.com/remora-storage/remora/sidecar/status"
)

// moveFailsAfter is longer than the controller waits between two attempts, so a problem that has just been
// corrected does not count.
const moveFailsAfter = 75 * time.Second

// AwaitBucketMove follows the moves of classes to their new buckets until these end. No names means all
// classes.
func (c *Cluster) AwaitBucketMove(ctx context.Context, names []string, limit time.Duration) error {
	var s rules.State
	var pending []string
	failing, shown := map[string]time.Time{}, map[string]string{}
	done, err := Await(ctx, limit, func() (bool, error) {
		if err := reader.ReadClasses(ctx, c.Objects, &s); err != nil {
			return false, err
		}
		var err error
		pending, err = pendingMoves(s.Buckets, names)
		for _, name := range pending {
			b := s.Buckets[name]
			if b.Status.Move.Problem == "" || b.Status.Move.To != b.Wanted.URL {
				failing[name] = time.Now()
			} else if since, seen := failing[name]; !seen {
				failing[name] = time.Now()
			} else if time.Since(since) > moveFailsAfter {
				return false, fmt.Errorf("class %s: %s", name, describeMove(b))
			}
			c.showMove(ctx, name, b, shown)
		}
		return len(pending) == 0, err
	})
	if err != nil {
		return err
	} else if !done {
		return fmt.Errorf("class %s: %s; the move continues, and this command can be repeated", pending[0], describeMove(s.Buckets[pending[0]]))
	}
	c.printBuckets(s.Buckets, names)
	return nil
}

func pendingMoves(buckets map[string]rules.ClassBucket, names []string) (pending []string, _ error) {
	all := slices.DeleteFunc(slices.Sorted(maps.Keys(buckets)), func(name string) bool { return buckets[name].Wanted.URL == "" })
	for _, name := range names {
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("%q is not a VolumeClass with a bucket; allowed: [%s]; fix: choose one of those, or "+
				"none for all", name, strings.Join(all, ", "))
		}
	}
	return slices.DeleteFunc(all, func(name string) bool {
		return !buckets[name].Leaving() || len(names) > 0 && !slices.Contains(names, name)
	}), nil
}

// showMove prints a line for each tenth of a move, and for each problem.
func (c *Cluster) showMove(ctx context.Context, name string, b rules.ClassBucket, shown map[string]string) {
	m := b.Status.Move
	progress.From(ctx).SetPhase("class " + name + ": " + describeMove(b))
	if step := fmt.Sprint(m.CopiedBytes*10/max(m.TotalBytes, 1), m.Problem); shown[name] != step {
		shown[name] = step
		c.PrintLine("class %s: %s", name, describeMove(b))
	}
}

func describeMove(b rules.ClassBucket) string {
	m := b.Status.Move
	switch {
	case m.To != b.Wanted.URL:
		return fmt.Sprintf("waiting for the controller to begin the move to %s; backups still go to %s", b.Wanted.URL, b.Status.URL)
	case m.Problem != "":
		return fmt.Sprintf("backups still go to %s, because the move to %s fails, and is retried: %s", b.Status.URL, m.To, m.Problem)
	}
	return fmt.Sprintf("%s of %s copied to %s and verified; backups still go to %s", status.FormatBytes(uint64(m.CopiedBytes)),
		status.FormatBytes(uint64(m.TotalBytes)), m.To, b.Status.URL)
}

// printBuckets prints which bucket each class uses, and whether its former ones can be retired.
func (c *Cluster) printBuckets(buckets map[string]rules.ClassBucket, names []string) {
	users, former := map[string][]string{}, map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(buckets)) {
		b := buckets[name]
		users[b.InUse().URL] = append(users[b.InUse().URL], name)
		if b.Wanted.URL == "" || len(names) > 0 && !slices.Contains(names, name) {
			continue
		}
		c.PrintLine("class %s uses %s", name, b.Wanted.URL)
		for _, url := range b.Status.Former {
			former[url] = true
		}
	}
	if len(users[""]) == len(buckets) {
		c.PrintLine("No VolumeClass has a bucket.")
	}
	for _, url := range slices.Sorted(maps.Keys(former)) {
		if len(users[url]) > 0 {
			c.PrintLine("%s was copied, but these classes still use it: %s", url, strings.Join(users[url], ", "))
		} else {
			c.PrintLine("%s was copied, and this cluster no longer uses it", url)
		}
	}
}

// examineBucketMoves reports the classes that do not use the bucket in their spec yet.
func examineBucketMoves(s *rules.State) (all []doctor.Finding) {
	for _, name := range slices.Sorted(maps.Keys(s.Buckets)) {
		b := s.Buckets[name]
		if !b.Leaving() {
			continue
		}
		f := doctor.Finding{Level: doctor.Warns, About: "class " + name, Text: describeMove(b),
			Fix: "keep the previous bucket and its Secret until this command ends: kubectl remora snapshot move " + name}
		if b.Status.Move.Problem != "" {
			f.Fix = "fix the error; the move is retried every minute. To cancel it, restore spec.bucket of the class"
		}
		all = append(all, f)
	}
	return all
}
