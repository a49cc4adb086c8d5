package sidecar

import (
	"context"
	"time"

	"github.com/remora-storage/remora/cachefs/store"
	"github.com/remora-storage/remora/internal/backoff"
	"github.com/remora-storage/remora/internal/membudget"
)

// defaultKeeperBytes is the budget of a keeper's process that has no memory limit.
const defaultKeeperBytes = 2 << 30

// memory is the memory that the volumes of this process share.
type memory struct {
	*store.SharedMemory
	cgroup     membudget.Cgroup
	tenant     bool  // the process shares its limit with the processes of other tenants
	mountBytes int64 // for the buffers of each mount
}

func newMemory(cfg *Config, cgroup membudget.Cgroup) memory {
	m := memory{cgroup: cgroup, tenant: cfg.Keeper && cfg.inCluster() && cgroup.Limited()}
	var volumes membudget.Sidecar
	for _, v := range cfg.Volumes {
		volumes.Add(v.Ship > 0)
	}
	var budget *membudget.Budget
	switch {
	case m.tenant:
		budget = membudget.New(cgroup.Portion())
	case cfg.Keeper && cgroup.Limited():
		budget = membudget.New(cgroup.Limit)
	case cfg.Keeper:
		budget = membudget.New(defaultKeeperBytes)
	case cgroup.Limited():
		budget, m.mountBytes = volumes.Budget(cgroup.Limit)
	default:
		budget, m.mountBytes = volumes.Budget(volumes.Default())
	}
	m.SharedMemory = store.NewSharedMemory(budget, len(cfg.Volumes))
	return m
}

// rebalance moves memory to the tenants and caches that use it, until ctx is canceled.
func (m memory) rebalance(ctx context.Context) {
	for backoff.Sleep(ctx, time.Second) {
		if m.tenant {
			m.Budget().SetLimit(m.cgroup.Portion())
		}
		m.Rebalance()
	}
}

// queueBytes returns the limit of the queue to each peer. It has space for the windows of all volumes, and
// mostly refers to records that their logs have anyway.
func (m memory) queueBytes(volumes int) int {
	const perVolume = 16 << 20
	return max(min(int(m.Budget().Size(membudget.Records)), volumes*perVolume), perVolume)
}
