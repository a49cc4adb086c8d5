package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// returnResult holds the measurements of one round in which a node fails and returns with its disk.
type returnResult struct {
	filled    float64       // content bytes backfilled from peers, in whole blobs
	received  float64       // total bytes received from peers
	metaBytes int64         // size of the state transfer; 0 if log replay was enough
	complete  time.Duration // from the node's return until three voters are in sync
}

// measureReturns repeatedly fails and restores a node that has a replica but not the pod, and
// prints the cost of catching up.
func (b *bench) measureReturns(ctx context.Context, cfg failoverConfig, mount string) error {
	var rounds []returnResult
	for range cfg.rounds {
		r, err := b.returnNode(ctx, cfg, mount)
		if err != nil {
			return fmt.Errorf("round %d: %w", len(rounds)+1, err)
		}
		rounds = append(rounds, r)
		b.logf("round %d/%d: three replicas in sync %v after the node returned; "+
			"received %.1f MiB, including %.1f MiB of content and %.1f MiB of metadata",
			len(rounds), cfg.rounds, ms(r.complete), r.received/mib, r.filled/mib, float64(r.metaBytes)/mib)
	}
	fmt.Printf("%d rounds, %d MiB of content, of which %d MiB changed while the node was down, %d files\n\n"+
		"| | p50 | most |\n| --- | --- | --- |\n", len(rounds), cfg.sizeMiB, cfg.changed, cfg.files)
	line := func(what, format string, of func(returnResult) float64) {
		var all []float64
		for _, r := range rounds {
			all = append(all, of(r))
		}
		slices.Sort(all)
		fmt.Printf("| %s | "+format+" | "+format+" |\n", what, *median(all), all[len(all)-1])
	}
	line("MiB received by the returning node", "%.1f", func(r returnResult) float64 { return r.received / mib })
	line("  content, whole blobs", "%.1f", func(r returnResult) float64 { return r.filled / mib })
	line("  metadata", "%.1f", func(r returnResult) float64 { return float64(r.metaBytes) / mib })
	line("seconds until three replicas are in sync", "%.2f", func(r returnResult) float64 { return r.complete.Seconds() })
	return nil
}

func (b *bench) returnNode(ctx context.Context, cfg failoverConfig, mount string) (r returnResult, err error) {
	_, podsNode, err := b.waitInSync(ctx, cfg.timeout)
	if err != nil {
		return r, err
	}
	node, err := b.otherNode(ctx, podsNode)
	if err != nil {
		return r, err
	}
	dev := func(args ...string) error {
		_, err := b.run(ctx, cfg.timeout, exec.Command(cfg.remora, append(append([]string{"dev"}, args...), "--dir", b.rig.dir)...))
		return err
	}
	if err := dev("fail-node", node, "--keep-disk", "--replace-after", "1h"); err != nil {
		return r, err
	}
	if err := b.longWorker(ctx, "change", changeArgs{filepath.Join(mount, "content"), cfg.sizeMiB, cfg.changed}, nil); err != nil {
		return r, err
	}
	log, err := os.ReadFile(b.rig.log)
	if err != nil {
		return r, err
	}
	start := time.Now()
	if err := dev("return-node", node); err != nil {
		return r, err
	}
	if _, _, err := b.waitInSync(ctx, cfg.timeout); err != nil {
		return r, err
	}
	r.complete = time.Since(start)
	if r.filled, err = b.sumOn(ctx, node, filledBytes); err != nil {
		return r, err
	}
	if r.received, err = b.sumOn(ctx, node, receivedBytes...); err != nil {
		return r, err
	}
	r.metaBytes, _, err = b.largestStateTransfer(len(log))
	return r, err
}

// otherNode returns a node that has a replica but does not run the pod.
func (b *bench) otherNode(ctx context.Context, podsNode string) (string, error) {
	st, err := b.rig.status(ctx)
	if err != nil {
		return "", err
	}
	for _, pod := range st.Pods {
		for _, v := range pod.Volumes {
			for _, r := range v.Replicas {
				if r.Node != podsNode {
					return r.Node, nil
				}
			}
		}
	}
	return "", fmt.Errorf("no replica on a node other than %s; status: %+v", podsNode, st)
}

// filledBytes and receivedBytes select counters that start at zero with the process: the content
// that its replicas backfilled from peers, and all bytes received, excluding encryption overhead.
const filledBytes = "remora_replica_filled_bytes_total{"

var receivedBytes = []string{`remora_transport_bytes_total{direction="in"}`, `remora_transport_bulk_bytes_total{direction="in"}`}

// sumOn returns the sum of the metric series with the given prefixes for the process on node.
func (b *bench) sumOn(ctx context.Context, node string, series ...string) (sum float64, err error) {
	st, err := b.rig.status(ctx)
	if err != nil {
		return 0, err
	}
	found := 0
	for _, pod := range st.Pods {
		if pod.Node != node {
			continue
		}
		text, err := b.rig.get(ctx, pod.Name, "/metrics")
		if err != nil {
			return 0, err
		}
		for line := range strings.Lines(text) {
			if !slices.ContainsFunc(series, func(s string) bool { return strings.HasPrefix(line, s) }) {
				continue
			}
			n, err := strconv.ParseFloat(line[strings.LastIndex(line, " ")+1:len(line)-1], 64)
			if err != nil {
				return 0, fmt.Errorf("metrics of pod %s: cannot parse line %q", pod.Name, line)
			}
			sum, found = sum+n, found+1
		}
	}
	if found < len(series) {
		err = fmt.Errorf("the process on node %s does not export all of the metrics %q", node, series)
	}
	return sum, err
}

type changeArgs struct {
	File          string
	Size, Changed int64 // file size and amount to overwrite, in MiB
}

// change overwrites args.Changed evenly spaced 1 MiB ranges of the file.
func change(args changeArgs) error {
	f, err := os.OpenFile(args.File, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close() // Sync below reports write errors
	noise := make([]byte, mib)
	_, _ = rand.Read(noise)
	for n := range args.Changed {
		if _, err := f.WriteAt(noise, n*args.Size/args.Changed*mib); err != nil {
			return err
		}
	}
	return f.Sync()
}
