package host

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/remora-storage/remora/sidecar/status"
)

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

// Describe sends every description.
func (*Reporter) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		replicaBad, replicaHealed, replicaUnhealed, replicaScrubbed, replicaFilled, replicaAbsent, replicaRoom, replicaReplaced, replicasGivenUp, replicaKept, volumeCopies,
		replicaInSync, replicaBehind, replicaLeads, replicaRetained,
	} {
		ch <- d
	}
}

// Collect sends a snapshot of every metric.
func (rep *Reporter) Collect(ch chan<- prometheus.Metric) {
	for volume, n := range rep.givenUp.counts() {
		ch <- prometheus.MustNewConstMetric(replicasGivenUp, prometheus.CounterValue, float64(n), volume)
	}
	copies := map[string]int{}
	defer func() {
		for volume, n := range copies {
			ch <- prometheus.MustNewConstMetric(volumeCopies, prometheus.GaugeValue, float64(n), volume)
		}
	}()
	for _, r := range rep.withPeers() {
		standing(ch, r)
		r.mu.Lock()
		g, ok := r.group.(*peerGroup)
		r.mu.Unlock()
		if !ok {
			continue
		}
		if o, ok := rep.volumes.get(r.volume); ok {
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
func standing(ch chan<- prometheus.Metric, r *Replica) {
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
