package recordlog

import (
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store"
)

// Found is the former name of Bootstrap.
//
// Deprecated: use Bootstrap.
func (r *Restore) Found(founders *pb.ConfState) error { return r.Bootstrap(founders) }

// Gave is the former name of SentState.
//
// Deprecated: use SentState.
func (r *Restore) Gave(index record.Index) { r.SentState(index) }

// PlacedBehind is the former name of PlacedAfter.
//
// Deprecated: use PlacedAfter.
func (r *Restore) PlacedBehind(index record.Index) []store.Entry { return r.PlacedAfter(index) }

// LogBehind is the former name of LogAfter.
//
// Deprecated: use LogAfter.
func (w *Witness) LogBehind(index, peer uint64) (message []byte, n int, err error) {
	return w.LogAfter(index, peer)
}
