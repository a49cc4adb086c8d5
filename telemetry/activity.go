package telemetry

import (
	"net/http"
	"syscall"
	"time"
)

// Activity holds the cumulative I/O statistics of a volume since the process started. `remora top`
// shows the difference between two samples.
type Activity struct {
	Volume    string                   `json:"volume"`
	Claim     string                   `json:"claim,omitempty"`
	Uptime    time.Duration            `json:"uptimeNanos"`
	InFlight  InFlight                 `json:"inFlight"`
	Ops       map[string]Buckets       `json:"ops"`
	Errors    map[string]uint64        `json:"errors"` // by errno, excluding expected errors
	WaitedFor map[string]time.Duration `json:"waitedForNanos"`
	Peers     map[string]PeerActivity  `json:"peers"` // keyed by node name

	Rule        string              `json:"rule"`                       // the sampling rule
	Stalled     time.Duration       `json:"stalledNanos"`               // time the process was starved of CPU
	Throttled   int                 `json:"throttledPercent,omitempty"` // see SetThrottled
	Directories []DirectoryActivity `json:"directories"`                // busiest directory first
	History     []Buckets           `json:"history"`                    // latencies per HistoryStep, newest last
}

// PeerActivity holds the acknowledgment latencies of one peer.
type PeerActivity struct {
	Replicate Buckets       `json:"replicate"`
	Sync      Buckets       `json:"sync"`
	Silent    time.Duration `json:"silentNanos"` // time since the peer's last response
}

// SetThrottled records the percentage of the recent scheduling periods in which the process reached its CPU
// limit.
func (r *Recorder) SetThrottled(percent int) { r.throttled.Store(int32(percent)) }

// ServeActivity handles GET /activity and returns the Activity of every volume as JSON.
func (r *Recorder) ServeActivity(w http.ResponseWriter, _ *http.Request) {
	all := []Activity{}
	for _, v := range r.allVolumes() {
		all = append(all, v.activity())
	}
	writeJSON(w, all)
}

func (v *VolumeRecorder) activity() Activity {
	// Collect the directories before reading the clock, because the directory search can be slow.
	directories := v.directoryActivity()
	now := v.r.now()
	a := Activity{
		Volume: v.name, Uptime: time.Duration(now - v.began), InFlight: v.inFlight(), Ops: map[string]Buckets{},
		Errors: map[string]uint64{}, WaitedFor: map[string]time.Duration{}, Peers: map[string]PeerActivity{},
		Rule: v.sampling.Load().String(), Stalled: v.r.stalls.stalled(), Directories: directories,
		History: v.recentSteps(), Throttled: int(v.r.throttled.Load()), Claim: v.claimName(),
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
