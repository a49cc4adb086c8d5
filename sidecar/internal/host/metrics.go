package host

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/sidecar/status"
)

func describeReplica(name, help string) *prometheus.Desc {
	return prometheus.NewDesc("remora_replica_"+name, help, []string{"volume", "replica"}, nil)
}

var (
	replicaBad = describeReplica("bad_blocks_total",
		"Blocks with a checksum mismatch, found by reads, scrubs and peers. Each block is counted once.")
	replicaHealed = describeReplica("healed_blocks_total",
		"Corrupt blocks that were repaired with data from a peer.")
	replicaUnhealed = describeReplica("unhealed_blocks",
		"Corrupt blocks that have not been repaired.")
	replicaScrubbed = describeReplica("scrubbed_bytes_total",
		"Bytes that scrubs have read and verified against their checksums.")
	replicaFilled = describeReplica("filled_bytes_total",
		"Bytes of missing blocks that the replica has fetched from peers.")
	replicaReplaced = describeReplica("replaced",
		"1 if a state transfer has replaced the replica's corrupt or outdated metadata since it was opened, else 0.")
	replicasGivenUp = prometheus.NewDesc("remora_replicas_given_up_total",
		"Replicas that this process marked as lost because their journal or superblock was corrupt.",
		[]string{"volume"}, nil)
	replicaKept = describeReplica("kept_bytes",
		"Bytes of log records that a witness retains for replicas that may still need them.")
	volumeCopies = prometheus.NewDesc("remora_volume_copies",
		"Voting replicas, without the witness, that the Volume object does not mark as lost.", []string{"volume"}, nil)
	volumeDesired = prometheus.NewDesc("remora_volume_desired_copies",
		"Replicas that the volume should have.", []string{"volume"}, nil)
	replicaRoom = describeReplica("room_bytes",
		"Free space that volumes can still use on the replica's disk. Applications get ENOSPC when the pod's "+
			"disk is full, or when a majority of the replicas' disks are full.")
	replicaInSync = describeReplica("in_sync",
		"1 if `remora status` shows the replica as InSync, else 0.")
	replicaBehind = describeReplica("behind_records",
		"Committed log records that the replica has not applied yet.")
	replicaLeads = describeReplica("leads",
		"1 if the replica is the Raft leader of its volume, else 0.")
	replicaRetained = describeReplica("retained_log_bytes",
		"Disk space of the log that a leader retains for followers that are unavailable or lag.")
	replicaUnreleased = describeReplica("unreleased_bytes",
		"Bytes of deleted data that the replica has not returned to its disk yet.")
	replicaFailedLinks = describeReplica("failed_links",
		"Members with which the replica has overdue work, and cannot exchange messages of a real size.")
	replicaSlowDisks = describeReplica("slow_disks",
		"Members whose disks the leader has found to sync at least ten times as slowly as those of a quorum.")
	replicaAbsent = describeReplica("absent_bytes",
		"Bytes of missing blocks that the replica still has to fetch from peers.")
)

// Describe implements prometheus.Collector.
func (*Reporter) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		replicaBad, replicaHealed, replicaUnhealed, replicaScrubbed, replicaFilled, replicaAbsent, replicaRoom,
		replicaReplaced, replicasGivenUp, replicaKept, volumeCopies, volumeDesired,
		replicaInSync, replicaBehind, replicaLeads, replicaRetained, replicaUnreleased, replicaFailedLinks, replicaSlowDisks,
	} {
		ch <- d
	}
}

// Collect sends the metrics of the replicated volumes that have a replica in this process. The
// counters start at zero when a replica is opened.
func (rep *Reporter) Collect(ch chan<- prometheus.Metric) {
	for volume, n := range rep.losses.counts() {
		ch <- prometheus.MustNewConstMetric(replicasGivenUp, prometheus.CounterValue, float64(n), volume)
	}
	copies, desired := map[string]int{}, map[string]int{}
	defer func() {
		for volume, n := range copies {
			ch <- prometheus.MustNewConstMetric(volumeCopies, prometheus.GaugeValue, float64(n), volume)
			ch <- prometheus.MustNewConstMetric(volumeDesired, prometheus.GaugeValue, float64(desired[volume]), volume)
		}
	}()
	for _, r := range rep.withPeers() {
		collectSyncState(ch, r)
		r.mu.Lock()
		g, ok := r.group.(*peerGroup)
		r.mu.Unlock()
		if !ok {
			continue
		}
		if o, ok := rep.volumes.get(r.volume); ok {
			copies[r.volume], desired[r.volume] = o.LiveReplicas(), o.DesiredReplicas()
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
		liveness := g.Liveness()
		send(replicaFailedLinks, prometheus.GaugeValue, int64(len(liveness.FailedLinks)))
		send(replicaSlowDisks, prometheus.GaugeValue, int64(len(liveness.SlowDisks)))
		send(replicaBad, prometheus.CounterValue, st.BadBlocks)
		send(replicaHealed, prometheus.CounterValue, st.HealedBlocks)
		send(replicaUnhealed, prometheus.GaugeValue, st.Unhealed)
		send(replicaScrubbed, prometheus.CounterValue, st.ScrubbedBytes)
		send(replicaFilled, prometheus.CounterValue, st.FilledBytes)
		send(replicaAbsent, prometheus.GaugeValue, st.AbsentBytes)
		send(replicaRetained, prometheus.GaugeValue, g.RetainedBytes())
		if s := g.Store(); s != nil {
			send(replicaUnreleased, prometheus.GaugeValue, s.Reclaimer.Unreleased())
		}
		if room, known := g.RoomHere(); known {
			send(replicaRoom, prometheus.GaugeValue, room)
		}
	}
}

// collectSyncState sends a replica's sync state, leadership and lag, even if the replica failed to
// open.
func collectSyncState(ch chan<- prometheus.Metric, r *Replica) {
	st := r.status()
	for d, n := range map[*prometheus.Desc]float64{
		replicaInSync: gauge(stateOfReplica(st) == status.InSync),
		replicaLeads:  gauge(st.Err == nil && st.Leader == uint64(r.id)),
		replicaBehind: float64(st.Behind),
	} {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, n, r.volume, r.id.String())
	}
}

func gauge(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}
