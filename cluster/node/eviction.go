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

	"github.com/remora-storage/remora/cluster/node/host"
	"github.com/remora-storage/remora/cluster/node/ledger"
)

// The kubelet evicts pods when the node's disk has less free than its thresholds say, long before the disk is full. So volumes must not fill
// it further than that: their programs get ENOSPC instead. Two thresholds count: of the file system with the kubelet's directory (nodefs),
// and of the one with the container runtime's images (imagefs). Mostly both are the same, and the larger one counts. Disk directories
// elsewhere may fill their disk.
const (
	signalNode  = "nodefs.available"
	signalImage = "imagefs.available"
)

// kubeletDefaults are the kubelet's own (k8s.io/kubernetes/pkg/kubelet/apis/config/v1beta1, DefaultEvictionHard).
var kubeletDefaults = thresholds{signalNode: {percent: 10}, signalImage: {percent: 15}}

// othersPercent of the disk stay free above the threshold: logs and images go on being written when volumes have stopped.
const headroomPercent = 1

// threshold is how much must be free.
type threshold struct {
	bytes   int64
	percent float64 // of the file system
}

func (t threshold) String() string {
	if t.percent > 0 {
		return strconv.FormatFloat(t.percent, 'g', -1, 64) + "%"
	}
	return resource.NewQuantity(t.bytes, resource.BinarySI).String()
}

func (t threshold) of(total int64) int64 { return t.bytes + int64(t.percent/100*float64(total)) }

// thresholds are the kubelet's, by signal. One that is missing is none.
type thresholds map[string]threshold

// parseEvictionHard reads what the kubelet takes as --eviction-hard. Signals that are not of disks' space are left out.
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
		t[signal] = threshold{percent: percent}
		return nil
	}
	q, err := resource.ParseQuantity(value)
	if err != nil || q.Sign() < 0 {
		return fmt.Errorf("%s<%s: allowed: 0%% to 100%%, or a quantity like 10Gi", signal, value)
	}
	t[signal] = threshold{bytes: q.Value()}
	return nil
}

// How often the kubelet is asked: it may have been started anew with others. How long its answer may take.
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

// watchEviction goes on asking the kubelet for its thresholds, until ctx ends.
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

// recallEviction takes what the kubelet told an earlier plugin. Keepers and sidecars ask before it has
// answered, and without the API server it answers nobody: volumes must not be full for that.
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

// learnEviction asks the kubelet once; false if it does not say. Then what it has said before holds, or its defaults.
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

// room is how the disk of the disk directories stands.
type diskSpace struct {
	host.Space
	keep int64 // bytes that volumes must leave free; 0: it is not the kubelet's business
}

// nodefs is a path on the kubelet's own file system.
func (m *spaceMonitor) nodefs() string {
	if m.cfg.privileged {
		return "/etc/hosts" // the kubelet keeps it for each pod
	}
	return filepath.Join(m.cfg.KubeletDir, "pods")
}

// room looks at the disk. "/" is on the file system of the container runtime, which made this container.
func (m *spaceMonitor) measure() (diskSpace, error) {
	disk, err := host.SpaceOf(m.cfg.Root)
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

// keepFree is what a sidecar's volumes must leave free. Where that cannot be found out, they are not stopped for it.
func (m *spaceMonitor) keepFree() int64 {
	r, err := m.measure()
	if err != nil {
		m.cfg.Logger.Warn("cannot determine how much disk space must stay free", "root", m.cfg.Root, "err", err)
	}
	return r.keep
}
