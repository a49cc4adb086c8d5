package telemetry

import (
	"math"
	"slices"
	"strconv"
	"syscall"
)

// span is the encoding-independent form of one OTLP span, with its name and attributes resolved.
// Both the protobuf and the JSON encoder consume it.
type span struct {
	ref        SpanRef
	parent     uint64 // parent span ID in the same trace, or 0
	name       string
	server     bool // span kind SERVER
	client     bool // span kind CLIENT; if neither is set, the kind is INTERNAL
	start, end int64
	failed     bool // span status ERROR
	attrs      []attr
	links      []SpanRef
	lostLinks  uint8

	foreignKeys bool // attribute keys come from another package and may need escaping
}

// attr is a span attribute with a string, integer, boolean or floating-point value.
type attr struct {
	key  string
	text string
	num  int64
	typ  attrType
}

type attrType uint8

const (
	attrText attrType = iota
	attrInt
	attrBool  // num is 0 or 1
	attrFloat // num holds the bits of a float64
)

func (a attr) String() string {
	switch a.typ {
	case attrInt:
		return strconv.FormatInt(a.num, 10)
	case attrBool:
		return strconv.FormatBool(a.num != 0)
	case attrFloat:
		return strconv.FormatFloat(math.Float64frombits(uint64(a.num)), 'g', -1, 64)
	}
	return a.text
}

// batch holds the data of one export.
type batch struct {
	service  string
	version  string // instrumentation scope version; may be empty
	resource []attr // sorted by key
	records  []record
	volumes  []string                              // volume names, indexed by record.volume
	claims   []string                              // likewise; may be shorter
	nodes    func(volume string) map[uint64]string // Config.Nodes
	peers    []peerNames                           // cache of the peer names used in this batch
	clients  *clientNames
	notes    map[uint64]*note
	skew     int64 // wall clock correction added to every timestamp
	spans    uint64
	inode    attr // cache of the most recently formatted inode number
}

// each calls f for every span of the batch, parents before children. The span is reused after f
// returns.
func (b *batch) each(f func(*span)) {
	var s span
	b.peers = b.peers[:0]
	for i := range b.records {
		rec := &b.records[i]
		b.expand(rec, &s)
		if rec.kind == kindCommit && rec.end-rec.start >= slowFloor {
			s.linkWaiters(b.records[i+1:])
		}
		f(&s)
		root := rec.ref.span
		for n := range int(rec.stages) {
			s = span{
				ref:    SpanRef{rec.ref.traceHi, rec.ref.traceLo, rec.ref.child(n)},
				parent: root,
				name:   rec.stageName[n].String(),
				start:  rec.stageTime[n].start + b.skew,
				end:    rec.stageTime[n].end + b.skew,
				attrs:  s.attrs[:0],
			}
			b.describeStage(rec, n, &s)
			f(&s)
		}
	}
}

// maxWaiters is the maximum number of links from a slow group commit to the requests that waited
// for it.
const maxWaiters = 8

// linkWaiters links a group commit to the requests that waited for it. Those requests end just
// after the commit, so it searches the later records of the same batch.
func (s *span) linkWaiters(later []record) {
	for i := range later {
		if rec := &later[i]; rec.kind != kindRequest || rec.links == 0 || rec.link[0] != s.ref {
			continue
		}
		if len(s.links) < maxWaiters {
			s.links = append(s.links, later[i].ref)
		} else if s.lostLinks < math.MaxUint8 {
			s.lostLinks++
		}
	}
}

// expand fills s with the top-level span of rec, without its stages.
func (b *batch) expand(rec *record, s *span) {
	*s = span{ref: rec.ref, parent: rec.parent, start: rec.start + b.skew, end: rec.end + b.skew, attrs: s.attrs[:0]}
	if rec.kind == kindCall {
		b.expandCall(rec, s)
		return
	}
	s.addText("remora.volume", b.volumes[rec.volume])
	switch rec.kind {
	case kindAccepted:
		s.name, s.links = StageCommit.String(), rec.link[:rec.links]
		s.addInt("remora.epoch", int64(rec.epoch))
		s.addInt("remora.seq", int64(rec.seq))
	case kindPart:
		b.expandPart(rec, s)
	case kindElection:
		s.name = "election"
	case kindCommit:
		s.name = "group_commit"
		s.addInt("remora.commit.records", rec.length)
		s.addInt("remora.commit.bytes", rec.offset)
		s.addInt("remora.commit.first_seq", int64(rec.unique))
		s.addInt("remora.commit.last_seq", int64(rec.seq))
		s.failed = rec.errno != 0
	default:
		b.expandRequest(rec, s)
	}
	if rec.errno != 0 {
		s.addText("error.type", errnoName(rec.errno))
	}
}

func (b *batch) expandRequest(rec *record, s *span) {
	s.name, s.server = opSpanNames[rec.op], true
	s.failed = !expected(rec.op, syscall.Errno(rec.errno))
	s.links, s.lostLinks = rec.link[:rec.links], rec.lostLinks
	if int(rec.volume) < len(b.claims) && b.claims[rec.volume] != "" {
		s.addText("k8s.persistentvolumeclaim.name", b.claims[rec.volume])
	}
	s.addText("remora.op", opNames[rec.op])
	s.addInt("remora.fuse.unique", int64(rec.unique))
	s.addText("remora.waited_for", causeNames[rec.cause])
	if rec.weight != 0 {
		bits := math.Float64bits(float64(rec.weight))
		s.attrs = append(s.attrs, attr{key: "remora.sample_weight", typ: attrFloat, num: int64(bits)})
	}
	if rec.stalled != 0 {
		s.addInt("remora.cpu.stalled_ms", int64(rec.stalled))
	}
	if rec.caller != 0 {
		s.addInt("remora.caller.pid", int64(rec.caller))
	}
	if rec.inode != 0 {
		s.addText("file.inode", b.inodeText(rec.inode)) // a string in the semantic conventions
	}
	if rec.ranged {
		s.addInt("remora.io.offset", rec.offset)
		s.addInt("remora.io.size", rec.length)
	}
	switch rec.op {
	case OpRead:
		s.addText("disk.io.direction", "read")
	case OpWrite:
		s.addText("disk.io.direction", "write")
	}
	if rec.seq != 0 {
		s.addInt("remora.epoch", int64(rec.epoch))
		s.addInt("remora.seq", int64(rec.seq))
	}
}

func (b *batch) expandPart(rec *record, s *span) {
	if rec.peer == 0 {
		s.name = StageJournal.String()
		return
	}
	s.name = "replicate"
	b.addPeer(rec, s)
	if rec.ofRequest {
		s.addBool("remora.peer.needed", rec.needed)
	}
	if rec.late {
		s.addBool("remora.peer.late", true)
	}
}

// describeStage adds the attributes of a request's n-th stage.
func (b *batch) describeStage(rec *record, n int, s *span) {
	if rec.fromBucket>>n&1 != 0 {
		s.addBool("remora.fetch.from_bucket", true)
	}
	switch stage := rec.stageName[n]; {
	case stage == StageCommit && rec.leftOut > 0:
		s.addInt("remora.commit.parts_left_out", int64(rec.leftOut))
	case stage == StageRecall && rec.client != 0:
		s.addText("remora.client.pod", b.clients.name(rec.client))
	case stage == StageFetch && !slices.Contains(rec.stageName[n+1:rec.stages], StageFetch):
		s.addInt("remora.io.size", int64(rec.fetched))
		if rec.peer != 0 {
			b.addPeer(rec, s)
		}
	}
}

// peerNames caches the formatted replica ID and node name of a peer for one batch.
type peerNames struct {
	volume   uint32
	peer     uint64
	id, node string
}

func (b *batch) addPeer(rec *record, s *span) {
	i := slices.IndexFunc(b.peers, func(p peerNames) bool { return p.peer == rec.peer && p.volume == rec.volume })
	if i < 0 {
		id, node := string(appendHex(nil, rec.peer)), b.nodes(b.volumes[rec.volume])[rec.peer]
		i, b.peers = len(b.peers), append(b.peers, peerNames{rec.volume, rec.peer, id, node})
	}
	s.addText("remora.peer", b.peers[i].id)
	if node := b.peers[i].node; node != "" {
		s.addText("k8s.node.name", node)
	}
}

func (b *batch) inodeText(inode uint64) string {
	if b.inode.num != int64(inode) {
		b.inode = attr{num: int64(inode), text: strconv.FormatUint(inode, 10)}
	}
	return b.inode.text
}

func (s *span) addBool(key string, yes bool) {
	a := attr{key: key, typ: attrBool}
	if yes {
		a.num = 1
	}
	s.attrs = append(s.attrs, a)
}

func (s *span) addText(key, text string) { s.attrs = append(s.attrs, attr{key: key, text: text}) }

func (s *span) addInt(key string, num int64) {
	s.attrs = append(s.attrs, attr{key: key, num: num, typ: attrInt})
}
