package sidecar

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/cachefs/diskdir"
	"github.com/remora-storage/remora/sidecar/replication/transport"
	"github.com/remora-storage/remora/sidecar/status"
)

// Metrics are the collectors that Run registers beside telemetry's own. They have no values: docs/metrics.md is made from their descriptions.
func Metrics() []prometheus.Collector {
	return []prometheus.Collector{(*disks)(nil), replicas{}, space{}, usageMetrics{}, newBlockMetrics(nil), newJournalSyncs(), (*transport.Transport)(nil)}
}

// nodesOf tells on which node each replica of a volume is.
func (s *sidecar) nodesOf(volume string) map[uint64]string {
	o, _ := s.host.object(volume)
	nodes := map[uint64]string{}
	for _, m := range o.Members {
		if id, err := diskdir.ParseID(m.Replica); err == nil {
			nodes[uint64(id)] = m.Node
		}
	}
	return nodes
}

func describeReplica(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("remora_replica_"+name, help, []string{"volume", "replica"}, nil)
}

var (
	replicaBad      = describeReplica("bad_blocks_total", "Blocks whose content did not fit its checksum, found by reads, scrubs and peers; each counted once.")
	replicaHealed   = describeReplica("healed_blocks_total", "Bad blocks that were written again with content from a peer.")
	replicaUnhealed = describeReplica("unhealed_blocks", "Bad blocks that are not healed.")
	replicaScrubbed = describeReplica("scrubbed_bytes_total", "Content that scrubs read and compared with its checksums.")
	replicaFilled   = describeReplica("filled_bytes_total", "Content that was absent and came from a peer.")
	replicaReplaced = describeReplica("replaced", "1 where a peer's metadata replaced that of the replica since it was opened: it was damaged, or too far behind.")
	replicasGivenUp = prometheus.NewDesc("remora_replicas_given_up_total", "Replicas that were given up here because their journal or superblock was damaged.",
		[]string{"volume"}, nil)
	replicaKept     = describeReplica("kept_bytes", "Log records that a witness keeps for copies that may still need them.")
	volumeCopies    = prometheus.NewDesc("remora_volume_copies", "Copies of the volume whose disks are not lost, as the Volume object says.", []string{"volume"}, nil)
	replicaRoom     = describeReplica("room_bytes", "What volumes may still take of the replica's disk. Applications get ENOSPC when nothing is left on the pod's disk, or on a majority of the replicas' disks.")
	replicaInSync   = describeReplica("in_sync", "1 where `remora status` says InSync, else 0.")
	replicaBehind   = describeReplica("behind_records", "Changes (log records) that the copies have agreed on and this one has not applied yet.")
	replicaLeads    = describeReplica("leads", "1 where the replica leads: of all replicas of a volume, one does.")
	replicaRetained = describeReplica("retained_log_bytes", "Disk space of the log that a leader retains for followers that are unavailable or lag.")
	replicaAbsent   = describeReplica("absent_bytes", "Content that is still to come from a peer.")
)

// replicas is a prometheus.Collector of what the replicas served here have found, healed and filled since they were opened.
type replicas struct{ h *host }

// Describe sends every description.
func (replicas) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		replicaBad, replicaHealed, replicaUnhealed, replicaScrubbed, replicaFilled, replicaAbsent, replicaRoom, replicaReplaced, replicasGivenUp, replicaKept, volumeCopies,
		replicaInSync, replicaBehind, replicaLeads, replicaRetained,
	} {
		ch <- d
	}
}

// Collect sends a snapshot of every metric.
func (c replicas) Collect(ch chan<- prometheus.Metric) {
	for volume, n := range c.h.givenUpCounts() {
		ch <- prometheus.MustNewConstMetric(replicasGivenUp, prometheus.CounterValue, float64(n), volume)
	}
	copies := map[string]int{}
	defer func() {
		for volume, n := range copies {
			ch <- prometheus.MustNewConstMetric(volumeCopies, prometheus.GaugeValue, float64(n), volume)
		}
	}()
	for _, r := range c.h.withPeers() {
		standing(ch, r)
		r.mu.Lock()
		g, ok := r.group.(*peerGroup)
		r.mu.Unlock()
		if !ok {
			continue
		}
		if o, ok := c.h.object(r.volume); ok {
			copies[r.volume] = o.Have()
		}
		if r.witness {
			ch <- prometheus.MustNewConstMetric(replicaKept, prometheus.GaugeValue, float64(g.Member().Kept), r.volume, r.id.String())
			continue
		}
		st := g.FillStatus()
		send := func(d *prometheus.Desc, kind prometheus.ValueType, n int64) {
			ch <- prometheus.MustNewConstMetric(d, kind, float64(n), r.volume, r.id.String())
		}
		send(replicaReplaced, prometheus.GaugeValue, int64(gauge(g.Status().Replaced)))
		send(replicaBad, prometheus.CounterValue, st.BadBlocks)
		send(replicaHealed, prometheus.CounterValue, st.HealedBlocks)
		send(replicaUnhealed, prometheus.GaugeValue, st.Unhealed)
		send(replicaScrubbed, prometheus.CounterValue, st.ScrubbedBytes)
		send(replicaFilled, prometheus.CounterValue, st.FilledBytes)
		send(replicaAbsent, prometheus.GaugeValue, st.AbsentBytes)
		send(replicaRetained, prometheus.GaugeValue, g.RetainedBytes())
		if room, known := g.RoomHere(); known {
			send(replicaRoom, prometheus.GaugeValue, room)
		}
	}
}

// standing tells how a replica stands in its group; also of one that is not served, though it shall be.
func standing(ch chan<- prometheus.Metric, r *hosted) {
	st := r.status()
	for d, n := range map[*prometheus.Desc]float64{
		replicaInSync: gauge(stateOfReplica(st) == status.InSync),
		replicaLeads:  gauge(st.Err == nil && st.Leader == uint64(r.id)),
		replicaBehind: float64(st.Behind),
	} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, n, r.volume, r.id.String())
	}
}

var (
	diskRoom = prometheus.NewDesc("remora_disk_room_bytes", "What volumes may still take of the disk before programs get ENOSPC.", []string{"disk"}, nil)
	diskKept = prometheus.NewDesc("remora_disk_kept_free_bytes", "What volumes leave free of the disk: a reserve, and what the node needs free to evict no pod.", []string{"disk"}, nil)
)

// Describe and Collect make disks a prometheus.Collector.
func (*disks) Describe(ch chan<- *prometheus.Desc) { ch <- diskRoom; ch <- diskKept }

// Collect sends what the open disk directories have left.
func (d *disks) Collect(ch chan<- prometheus.Metric) {
	for _, o := range d.list() {
		if o.disk == nil {
			continue
		}
		if room, kept, known := o.disk.Room(); known {
			ch <- prometheus.MustNewConstMetric(diskRoom, prometheus.GaugeValue, float64(room), o.name)
			ch <- prometheus.MustNewConstMetric(diskKept, prometheus.GaugeValue, float64(kept), o.name)
		}
	}
}

// newJournalSyncs has the bounds of telemetry's histograms, so that their quantiles can be compared.
func newJournalSyncs() *prometheus.HistogramVec {
	return prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Name: "remora_journal_sync_duration_seconds", Buckets: prometheus.ExponentialBuckets(16e-6, 2, 21),
		Help: "Time of a sync of the journal in a disk directory, with the content that it refers to.",
	}, []string{"disk"})
}

// synced returns who counts the syncs of a disk directory; nil where there are no metrics.
func (d *disks) synced(name string) func(time.Duration) {
	if d.syncs == nil {
		return nil
	}
	h := d.syncs.WithLabelValues(name)
	return func(took time.Duration) { h.Observe(took.Seconds()) }
}

var (
	volumeSize = prometheus.NewDesc("remora_volume_size_bytes",
		"Content that the volume may have before programs get ENOSPC.", []string{"volume"}, nil)
	volumeUsed = prometheus.NewDesc("remora_volume_used_bytes", "Content that it has.", []string{"volume"}, nil)
)

// space is a prometheus.Collector of how full the pod's own volumes are.
type space struct{ s *sidecar }

// Describe sends every description.
func (space) Describe(ch chan<- *prometheus.Desc) { ch <- volumeSize; ch <- volumeUsed }

// Collect sends the figures of the volumes that are open.
func (c space) Collect(ch chan<- prometheus.Metric) {
	for _, v := range c.s.volumes {
		if st := v.status(); st.State == status.Mounted {
			ch <- prometheus.MustNewConstMetric(volumeSize, prometheus.GaugeValue, float64(st.Size), st.Volume)
			ch <- prometheus.MustNewConstMetric(volumeUsed, prometheus.GaugeValue, float64(st.Used), st.Volume)
		}
	}
}

func gauge(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
