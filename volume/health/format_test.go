package health

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/golden"
	"github.com/remora-storage/remora/volume/report"
)

func samples() golden.Samples {
	owner := Replica{Volume: "data-db-0", ID: "a1", Disk: "disk-0", Role: "Voter", State: report.InSync,
		Leader: "a1", Term: 2, Applied: 8, Committed: 9, Last: 9, LastTerm: 2,
		Behind: 1, Used: 1024, Format: 1, Size: 4096, Independent: true, Recalled: true, Written: 512,
		Usage:   Usage{Bytes: 4096, UsedBytes: 1024, Inodes: 16, UsedInodes: 2},
		Log:     &Log{Since: 1e9, Until: 1e9 + 60},
		Verdict: &Verdict{Request: "r", Index: 8, Same: true}}
	owner.Settings = &Settings{SyncWrites: true, Bucket: true}
	merged := owner
	merged.Volume, merged.Written = "u1", 0
	silent := map[string]time.Duration{"n2": time.Second}
	disk := Disk{ID: "0a1b2c3d", Path: "/mnt/a", Tags: []string{"ssd"}, Fault: DiskSlow, Free: 4096}
	return golden.Samples{
		"process":  Process{Replicas: []Replica{owner}, Silent: silent, Background: 2048},
		"isolated": Process{Silent: silent, Isolated: "connection timed out"},
		"failed":   Replica{Hosted: report.Hosted{Volume: "data-db-0", ID: "a1", State: "Damaged", Error: "checksum mismatch"}},
		"node": Node{Keeper: true, Free: 4096, Replicas: map[string]Replica{ReplicaKey("u1", "a1"): merged}, Silent: silent,
			Volumes: []string{"u1"}, Disks: []Disk{disk}, KeyService: true},
		"empty":   Node{Keeper: true, Replicas: map[string]Replica{}, Disk: DiskReadOnly},
		"contact": Contact{Authority: "PEM", Keeper: "10.0.0.1:9442", Plugin: "10.0.0.2:9444", Pod: "remora-node-x"}.Data(),
	}
}

func TestGoldenMessages(t *testing.T) { golden.Check(t, samples().Encode(t)) }

func TestReleasedMessages(t *testing.T) {
	released := golden.Released(t)
	samples().CheckDecoding(t, released)
	n := golden.Decode[Node](t, released, "node")
	require.Equal(t, report.InSync, n.Replica("u1", "a1").State)
	require.Equal(t, DiskSlow, n.DiskOf("disk-3-0a1b2c3d").Fault)
	require.Equal(t, "10.0.0.1:9442", ParseContact("node.n1", golden.Decode[map[string]string](t, released, "contact")).Keeper)
}

func FuzzReports(f *testing.F) {
	golden.Seed(f)
	f.Fuzz(func(t *testing.T, text []byte) {
		var p Process
		var n Node
		_ = json.Unmarshal(text, &p) // at most one of the two succeeds, and the other may be partial
		_ = json.Unmarshal(text, &n)
		require.NotEmpty(t, n.DataDisks())
		for _, r := range n.Replicas {
			p.Replicas = append(p.Replicas, r)
		}
		for _, r := range p.Replicas {
			n.DiskOf(r.Disk)
			require.InDelta(t, 50, r.Usage.BytesPercent(), 50)
			require.InDelta(t, 50, r.Usage.InodesPercent(), 50)
		}
	})
}
