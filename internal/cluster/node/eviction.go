package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/remora-storage/remora/internal/cluster/node/host"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/internal/quantity"
)

// The kubelet evicts pods when free disk space falls below its thresholds, long before the disk is
// full. Volumes must not cause that, so applications get ENOSPC first. Two eviction signals matter:
// nodefs, the file system of the kubelet's directory, and imagefs, the file system of the container
// images. They are usually the same file system, and then the larger threshold applies. Disk
// directories on any other file system may fill it completely.
const (
	signalNode  = "nodefs.available"
	signalImage = "imagefs.available"
)

// kubeletDefaults are the kubelet's default thresholds (DefaultEvictionHard in
// k8s.io/kubernetes/pkg/kubelet/apis/config/v1beta1).
var kubeletDefaults = thresholds{signalNode: {percent: 10}, signalImage: {percent: 15}}

// headroomPercent is the share of the disk that stays free in addition to the threshold, because
// logs and images keep growing after volumes have stopped.
const headroomPercent = 1

// threshold is a minimum amount of free space.
type threshold struct {
	bytes   int64
	percent float64 // percentage of the file system's size
}

func (t threshold) String() string {
	if t.percent > 0 {
		return strconv.FormatFloat(t.percent, 'g', -1, 64) + "%"
	}
	return resource.NewQuantity(t.bytes, resource.BinarySI).String()
}

func (t threshold) of(total int64) int64 { return t.bytes + int64(t.percent/100*float64(total)) }

// thresholds maps eviction signals to their thresholds. A missing signal has no threshold.
type thresholds map[string]threshold

// parseEvictionHard parses the syntax of the kubelet's --eviction-hard. It ignores signals other
// than disk space.
func parseEvictionHard(text string) (thresholds, error) {
	parsed := thresholds{}
	for part := range strings.SplitSeq(text, ",") {
		signal, value, ok := strings.Cut(strings.TrimSpace(part), "<")
		if !ok {
			return nil, fmt.Errorf("%q is not of the form SIGNAL<QUANTITY; allowed: the syntax of the kubelet's "+
				"--eviction-hard, for example %s<10%%,%s<15%%", part, signalNode, signalImage)
		}
		if err := parsed.set(signal, value); err != nil {
			return nil, err
		}
	}
	return parsed, nil
}

func (t thresholds) set(signal, value string) error {
	if signal != signalNode && signal != signalImage {
		return nil
	}
	if number, ok := strings.CutSuffix(value, "%"); ok {
		percent, err := strconv.ParseFloat(number, 64)
		if err != nil || !(percent >= 0 && percent <= 100) {
			return fmt.Errorf("%s<%s: allowed: 0%% to 100%%, or a quantity like 10Gi", signal, value)
		}
		if percent == 100 { // the kubelet's way to disable a threshold
			percent = 0
		}
		t[signal] = threshold{percent: percent}
		return nil
	}
	q, err := quantity.Parse(value)
	if err != nil || q.Sign() < 0 {
		return fmt.Errorf("%s<%s: allowed: 0%% to 100%%, or a quantity like 10Gi", signal, value)
	}
	t[signal] = threshold{bytes: q.Value()}
	return nil
}

// The thresholds are polled because the kubelet may restart with new ones. These are the intervals
// after a success and after a failure, and the request timeout.
const (
	thresholdsInterval = 10 * time.Minute
	thresholdsRetry    = time.Minute
	thresholdsTimeout  = 2 * time.Second
)

// spaceMonitor tracks the kubelet's eviction thresholds, and derives from them how much of the data
// disk volumes must leave free.
type spaceMonitor struct {
	cfg      *Config
	eviction atomic.Pointer[thresholds] // nil until thresholds have been loaded
}

// run polls the kubelet for its thresholds until ctx is canceled.
func (m *spaceMonitor) run(ctx context.Context) {
	for {
		pause := thresholdsInterval
		if !m.refreshThresholds(ctx) {
			pause = thresholdsRetry
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// loadThresholds loads the configured thresholds, or those that a previous plugin saved. Keepers
// and sidecars need them before the kubelet responds, and the kubelet cannot respond while the API
// server is down. Falling back to the defaults then could make volumes appear full.
func (m *spaceMonitor) loadThresholds() {
	if m.cfg.eviction != nil {
		m.eviction.Store(&m.cfg.eviction)
	}
	var raw map[string]string
	if ledger.ReadFile(m.cfg.evictionFile(), &raw) == nil && raw != nil {
		if t, err := parseThresholds(raw); err == nil {
			m.eviction.CompareAndSwap(nil, &t)
		}
	}
}

// refreshThresholds queries the kubelet once, and reports whether it succeeded. After a failure,
// the last known thresholds or the kubelet's defaults apply.
func (m *spaceMonitor) refreshThresholds(ctx context.Context) bool {
	t, err := m.fetchThresholds(ctx)
	if err == nil {
		m.eviction.Store(&t)
		return true
	}
	if m.eviction.CompareAndSwap(nil, &kubeletDefaults) {
		m.cfg.Logger.Warn("cannot read the kubelet's eviction thresholds, using its defaults; override with --eviction-hard",
			signalNode, kubeletDefaults[signalNode], signalImage, kubeletDefaults[signalImage], "err", err)
	}
	return false
}

func (m *spaceMonitor) fetchThresholds(ctx context.Context) (thresholds, error) {
	if m.cfg.eviction != nil {
		return m.cfg.eviction, nil
	}
	if m.cfg.Kubelet == "" {
		return nil, errors.New("the kubelet's address is not set (--kubelet)")
	}
	ctx, cancel := context.WithTimeout(ctx, thresholdsTimeout)
	defer cancel()
	raw, err := m.cfg.API.EvictionHard(ctx, m.cfg.Kubelet)
	if err != nil {
		return nil, err
	}
	if err := ledger.WriteFile(m.cfg.evictionFile(), raw); err != nil {
		m.cfg.Logger.Warn("cannot save the kubelet's eviction thresholds", "err", err)
	}
	return parseThresholds(raw)
}

func parseThresholds(raw map[string]string) (thresholds, error) {
	t := thresholds{}
	for signal, value := range raw {
		if err := t.set(signal, value); err != nil {
			return nil, fmt.Errorf("kubelet: evictionHard: %w", err)
		}
	}
	return t, nil
}

// diskSpace describes the space on the data disk.
type diskSpace struct {
	host.Space
	keep int64 // bytes that volumes must leave free; 0 if the kubelet does not use this disk
}

// nodefs returns a path on the kubelet's file system.
func (m *spaceMonitor) nodefs() string {
	if m.cfg.privileged {
		return "/etc/hosts" // the kubelet stores this file for each pod
	}
	return filepath.Join(m.cfg.KubeletDir, "pods")
}

// measure returns the current space on the data disk.
func (m *spaceMonitor) measure() (diskSpace, error) { return m.measureAt(m.cfg.Root) }

// measureAt returns the current space of the file system at a path. The path "/" stands in for
// imagefs, because the container runtime created this container's root file system.
func (m *spaceMonitor) measureAt(path string) (diskSpace, error) {
	disk, err := host.SpaceOf(path)
	if err != nil {
		return diskSpace{}, err
	}
	r, t := diskSpace{Space: disk}, kubeletDefaults
	if known := m.eviction.Load(); known != nil {
		t = *known
	}
	for signal, path := range map[string]string{signalNode: m.nodefs(), signalImage: "/"} {
		other, err := host.SpaceOf(path)
		if err != nil {
			return r, err
		}
		if disk.Shares(other) {
			r.keep = max(r.keep, t[signal].of(disk.Total))
		}
	}
	if r.keep > 0 {
		r.keep += disk.Total * headroomPercent / 100
	}
	return r, nil
}

// keepFree returns how many bytes a sidecar's volumes must leave free. An error is only logged, so
// that it does not stop the volumes.
func (m *spaceMonitor) keepFree() int64 {
	r, err := m.measure()
	if err != nil {
		m.cfg.Logger.Warn("cannot determine how much disk space must stay free", "root", m.cfg.Root, "err", err)
	}
	return r.keep
}
