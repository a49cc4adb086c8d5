package telemetry

import (
	"net/http"
	"syscall"
	"time"
)

// Activity is what a volume has done since its process began. `remora top` shows the difference of two.
type Activity struct {
	Volume    string                   `json:"volume"`
	Uptime    time.Duration            `json:"uptimeNanos"`
	InFlight  InFlight                 `json:"inFlight"`
	Ops       map[string]Buckets       `json:"ops"`
	Errors    map[string]uint64        `json:"errors"` // by errno, without the ordinary answers
	WaitedFor map[string]time.Duration `json:"waitedForNanos"`
	Peers     map[string]PeerActivity  `json:"peers"` // by node

	Rule        string              `json:"rule"`         // which spans are kept
	Stalled     time.Duration       `json:"stalledNanos"` // the process had no processor
	Directories []DirectoryActivity `json:"directories"`  // the busiest first
	History     []Buckets           `json:"history"`      // all requests by HistoryStep, the newest last
}

// PeerActivity is the answers of one peer.
type PeerActivity struct {
	Replicate Buckets       `json:"replicate"`
	Sync      Buckets       `json:"sync"`
	Silent    time.Duration `json:"silentNanos"` // since its last answer
}

// ServeActivity answers GET /activity with that of each volume, as JSON.
func (r *Recorder) ServeActivity(w http.ResponseWriter, _ *http.Request) {
	all := []Activity{}
	for _, v := range r.allVolumes() {
		all = append(all, v.activity())
	}
	writeJSON(w, all)
}

func (v *VolumeRecorder) activity() Activity {
	directories := v.directoryActivity() // first: it may take a while
	now := v.r.now()
	a := Activity{
		Volume: v.name, Uptime: time.Duration(now - v.began), InFlight: v.inFlight(), Ops: map[string]Buckets{},
		Errors: map[string]uint64{}, WaitedFor: map[string]time.Duration{}, Peers: map[string]PeerActivity{},
		Rule: v.sampling.Load().String(), Stalled: v.r.stalls.stalled(), Directories: directories,
		History: v.recentSteps(),
	}
	for op := range numOps {
		m := &v.ops[op]
		if b := m.duration.buckets(); b.Count() > 0 {
			a.Ops[op.String()] = b
		}
		for c, name := range causeNames {
			a.WaitedFor[name] += time.Duration(m.waited[c].Load())
		}
		if errs := m.errors.Load(); errs != nil {
			for errno := range errs {
				if n := errs[errno].Load(); n > 0 && !expected(op, syscall.Errno(errno)) {
					a.Errors[errnoNames[errno]] += n
				}
			}
		}
	}
	for node, p := range v.peersByNode() {
		a.Peers[node] = PeerActivity{p.replicate.buckets, p.sync.buckets, time.Duration(now - p.lastSeen)}
	}
	return a
}
