package replicas

import (
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/node/internal/datadisk"
	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/volume"
	"github.com/remora-storage/remora/volume/health"
)

// Loads returns the replicas that each disk has or is about to get, by disk ID.
func (s *Service) Loads() map[string]datadisk.Load {
	loads := map[string]datadisk.Load{}
	for _, r := range s.ledger.All() {
		for _, dir := range []string{s.diskOf(r), s.nextDisk(r)} {
			if dir != "" && s.wanted(r) {
				l := loads[health.DiskID(dir)]
				l.Replicas, l.Bytes = l.Replicas+1, health.AddSizes(l.Bytes, s.sizeHere(r.Object))
				if strings.HasPrefix(dir, "local-") {
					l.Local = health.AddSizes(l.Local, s.sizeHere(r.Object))
				}
				loads[health.DiskID(dir)] = l
			}
		}
	}
	return loads
}

// sizeHere returns how large a volume's replica on this node can become.
func (s *Service) sizeHere(o *v1alpha1.VolumeObject) int64 {
	if o.Status.Witness == s.cfg.Node {
		return 0
	}
	return volume.OnDisk(o.Spec.Size, o.Status.EvictAbove)
}

// diskRequest describes a replica that the controller has placed on this node.
func (s *Service) diskRequest(o *v1alpha1.VolumeObject) datadisk.Request {
	r := datadisk.Request{Tenant: o.Namespace, Tags: o.Status.DiskTags, Bytes: s.sizeHere(o)}
	if a := volume.ActivityOf(o); a.MoveTo == s.cfg.Node {
		r.Path = a.MoveToDisk
	}
	tagged := func(d health.Disk) bool { return d.HasTags(r.Tags) }
	if o.Status.Witness == s.cfg.Node && !slices.ContainsFunc(s.cfg.DataDisks.Report(nil), tagged) {
		r.Tags = nil // witnessNodeSelector may select a node without such a disk
	}
	return r
}

// onFailedDisk reports whether a disk directory is on a disk that has failed or is no longer listed.
func (s *Service) onFailedDisk(directory string) bool {
	_, err := s.cfg.DataDisks.Of(directory)
	return err != nil
}

// addDisks adds the state of the node's disks to a health report.
func (s *Service) addDisks(n *health.Node) {
	loads := s.Loads()
	n.Disks, n.Unlisted = s.cfg.DataDisks.Report(loads), s.cfg.DataDisks.Unlisted(loads)
	n.Disk = s.cfg.DataDisks.All()[0].Fault()
	for _, d := range n.Disks {
		n.Free = max(n.Free, d.Free)
	}
}

// usableDisks returns the paths of the disks other than the data directory that have not failed.
func (s *Service) usableDisks() (paths []string) {
	for _, d := range s.cfg.DataDisks.All()[1:] {
		if !d.Failed() {
			paths = append(paths, d.Path)
		}
	}
	return paths
}

// addSpaceLimits adds to a view what limits the space of its volumes on their disks.
func (s *Service) addSpaceLimits(view *podsocket.View) {
	view.KeepFree, view.OverShare = map[string]int64{}, map[string]bool{}
	for _, v := range view.Volumes {
		for _, dir := range v.Disks() {
			d, err := s.cfg.DataDisks.Of(dir)
			if err != nil {
				continue
			}
			if bytes, ok := d.KeepFree(); ok {
				view.KeepFree[dir] = bytes
			}
			if d.Full(v.Namespace) {
				view.OverShare[dir] = true
			}
		}
	}
}

// warnOfShare records an event for a volume whose tenant has used up its share of the volume's disk.
func (s *Service) warnOfShare(r ledger.Record) {
	if d, err := s.cfg.DataDisks.Of(s.diskOf(r)); err == nil && d.Full(r.Object.Namespace) {
		s.volumeEvent(r.Object, true, "DiskShareExceeded", "namespace %s has used up its share of the disk %s on node %s, "+
			"so its replicas there are full; fix: delete files or volumes, or raise the node plugin's --disk-share",
			r.Object.Namespace, d.Path, s.cfg.Node)
	}
}
