package spec

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// Names of the built-in classes. A VolumeClass with the same name overrides a built-in class.
const (
	// DefaultClass sets nothing. A volume without a class annotation uses it in privileged mode, or if
	// the administrator has defined a VolumeClass with this name.
	DefaultClass = "default"
	// ReplicatedClass has three replicas on three nodes. A volume without a class annotation uses
	// it unless DefaultClass applies.
	ReplicatedClass = "replicated"
	// WitnessedClass has two replicas and a witness, which votes but stores no data, on a third
	// node.
	WitnessedClass = "witnessed"
)

// Class is a validated VolumeClass.
type Class struct {
	Name     string
	Replicas int
	// ImplicitReplicas means that the class leaves the number of replicas to Remora; see Unreplicated.
	ImplicitReplicas bool
	Witness          bool
	Sealing          v1alpha1.Sealing
	Engine           v1alpha1.Engine
	// SyncWrites is set for durability "write": each change waits for a quorum of disks.
	SyncWrites bool
	// ConcurrentDirectIO is set for directIO "concurrent".
	ConcurrentDirectIO bool
	// SerialDirectIO is set for directIO "serial". If neither is set, the sidecar chooses.
	SerialDirectIO bool
	// BalanceReads is set for peerReads "whenBusy", and LocalReads for "whenSlow".
	BalanceReads, LocalReads bool
	// PipelineWrites is set for remoteWrites "pipelined".
	PipelineWrites bool
	// Resources are the sidecar's requests and limits. They are empty if the class sets none.
	Resources corev1.ResourceRequirements
	// DefaultSize is in bytes. Zero means that the pod must specify a size.
	DefaultSize int64
	// MinSize and MaxSize are in bytes and lie within the package constants of the same names.
	MinSize, MaxSize int64
	// Trace is the default trace setting. Allowed lists the kinds that a pod may choose instead.
	Trace   Trace
	Allowed []TraceKind
	// TracePolicy is passed to the sidecar, which enforces it at run time.
	TracePolicy *TracePolicy
	// KeepSnapshots is the number of snapshots retained per volume. Zero means all.
	KeepSnapshots int
	// Scheduled is spec.snapshots if that has a schedule, and otherwise zero; see NewClassSchedule.
	Scheduled v1alpha1.SnapshotPolicy
	// BucketScrub is the budget for the verification of packs, without its defaults.
	BucketScrub v1alpha1.BucketScrub
	// EvictAbove is the number of bytes of data that each replica keeps on its disk. Zero means no
	// limit.
	EvictAbove int64
	// EvictAfter is how long data stays on a replica's disk after its last use. Zero means no limit.
	EvictAfter time.Duration
	// Ship is the interval at which the log is uploaded to the bucket, and zero disables log
	// shipping. ShipKeep is the retention of the shipped log, and zero means one day.
	Ship, ShipKeep time.Duration
	Standby        Standby
	// Bucket is the object store for snapshots.
	Bucket v1alpha1.BucketSpec
	// FullRestore makes a pod wait until all content of a restored volume is downloaded.
	FullRestore bool
	// Reclaim is the policy for a volume whose workload has been deleted. Empty means Retain.
	Reclaim v1alpha1.Reclaim
	// Limits are the I/O limits of each volume.
	Limits v1alpha1.IOLimits
	// Namespaces may create volumes of the class; see CheckNamespace. DiskTags are the tags that the
	// disk of each replica must have.
	Namespaces, DiskTags []string
	// BlockNamespaces may create block volumes of the class; see CheckBlock.
	BlockNamespaces []string
	// MayBeRemote is set for locality "preferred".
	MayBeRemote bool
	// NodeSelector and WitnessNodeSelector are those of the VolumeClass; see Selects.
	NodeSelector, WitnessNodeSelector map[string]string
}

// Classes maps class names to classes.
type Classes map[string]Class

// BuiltIn returns the classes that exist without a VolumeClass. All of them allow any size and any
// trace setting.
func BuiltIn() Classes {
	plain, _ := NewClass(DefaultClass, v1alpha1.VolumeClassSpec{})
	replicated, _ := NewClass(ReplicatedClass, v1alpha1.VolumeClassSpec{Replicas: new(DefaultReplicas)})
	witnessed, _ := NewClass(WitnessedClass, v1alpha1.VolumeClassSpec{Witness: new(true)})
	return Classes{DefaultClass: plain, ReplicatedClass: replicated, WitnessedClass: witnessed}
}

// Names returns the sorted class names.
func (c Classes) Names() []string {
	names := make([]string, 0, len(c))
	for name := range c {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// NewClass validates a VolumeClass. The keys of the problems are field paths such as
// "spec.minSize".
func NewClass(name string, s v1alpha1.VolumeClassSpec) (Class, []Problem) {
	c := Class{Name: name, Reclaim: s.Reclaim}
	var ps []Problem
	if why := validation.IsDNS1123Subdomain(name); len(why) > 0 {
		ps = append(ps, Problem{Key: "metadata.name", Value: name, HasValue: true, What: "is not a valid name",
			Allowed: "a DNS subdomain: lowercase letters, digits, - and .", Fix: `use, for example, "replicated"`})
	}
	ps = append(ps, c.setReplicas(s)...)
	ps = append(ps, c.setDurability(s)...)
	ps = append(ps, c.setDirectIO(s)...)
	ps = append(ps, c.setPeerReads(s)...)
	ps = append(ps, c.setRemoteWrites(s)...)
	ps = append(ps, c.setLocality(s)...)
	ps = append(ps, checkClusterPolicy(s.ClusterPolicy)...)
	ps = append(ps, c.setSealing(s.Sealing)...)
	ps = append(ps, c.setEngine(s)...)
	ps = append(ps, c.setLimits(s.Limits)...)
	ps = append(ps, c.setTenancy(s.ClusterPolicy)...)
	ps = append(ps, c.setResources(s.Sidecar.Resources)...)
	ps = append(ps, c.setSizes(s)...)
	ps = append(ps, c.setTrace(s.Trace)...)
	ps = append(ps, c.setKeep(s.Snapshots.Keep)...)
	ps = append(ps, c.setSchedule(s.Snapshots)...)
	ps = append(ps, c.setEvictAbove(s.EvictAbove)...)
	ps = append(ps, c.setEvictAfter(s.EvictAfter)...)
	ps = append(ps, c.setShip(s)...)
	ps = append(ps, c.setBucketScrub(s.BucketScrub)...)
	ps = append(ps, c.setStandby(s)...)
	ps = append(ps, c.setBucket(s.Bucket)...)
	ps = append(ps, c.setRestore(s.Restore)...)
	return c, ps
}

func (c *Class) setKeep(keep *int) []Problem {
	switch {
	case keep == nil:
		return nil
	case c.Engine == v1alpha1.EngineLocal:
		return []Problem{{Key: "spec.snapshots", What: "is set, but the local engine does not support snapshots",
			Allowed: "no snapshots", Fix: "remove it"}}
	case *keep < 1:
		return []Problem{{Key: "spec.snapshots.keep", Value: strconv.Itoa(*keep), HasValue: true,
			What: "would keep no snapshot", Allowed: "1 or more", Fix: "omit the field to keep all snapshots"}}
	}
	c.KeepSnapshots = *keep
	return nil
}

// setSealing sets whether volumes are encrypted. Encryption is on unless the class turns it off.
func (c *Class) setSealing(s v1alpha1.Sealing) []Problem {
	switch s {
	case "":
		c.Sealing = v1alpha1.SealingOn
	case v1alpha1.SealingOn, v1alpha1.SealingOff:
		c.Sealing = s
	default:
		return []Problem{{Key: "spec.sealing", Value: string(s), HasValue: true, What: "is unknown", Allowed: `"on", "off"`, Fix: `use "on", or omit the field`}}
	}
	return nil
}

// setEngine sets the engine. For the local engine, it rejects settings that require a sidecar.
func (c *Class) setEngine(s v1alpha1.VolumeClassSpec) (ps []Problem) {
	c.Engine = s.Engine
	switch s.Engine {
	case "":
		c.Engine = v1alpha1.EngineReplicated
		return nil
	case v1alpha1.EngineReplicated:
		return nil
	case v1alpha1.EngineLocal:
	default:
		return []Problem{{Key: "spec.engine", Value: string(s.Engine), HasValue: true, What: "is unknown", Allowed: `"replicated", "local"`, Fix: `use "replicated", or omit the field`}}
	}
	if c.Replicas > 1 {
		ps = append(ps, Problem{Key: "spec.replicas", Value: strconv.Itoa(c.Replicas), HasValue: true,
			What: "is not supported by the local engine, which keeps one copy", Allowed: "1",
			Fix: "omit replicas and witness, or omit engine"})
	}
	if s.Sealing == v1alpha1.SealingOn {
		ps = append(ps, Problem{Key: "spec.sealing", Value: string(s.Sealing), HasValue: true,
			What: "is not supported by the local engine", Allowed: `"off"`, Fix: `use "off", or omit the field`})
	}
	if s.Trace.Default != "" || s.Trace.Allowed != nil || s.Trace.DirectoryNames {
		ps = append(ps, Problem{Key: "spec.trace", What: "is set, but the local engine has no tracing",
			Allowed: "no trace", Fix: "remove it"})
	}
	if s.Sidecar.Resources != nil {
		ps = append(ps, Problem{Key: "spec.sidecar.resources", What: "is set, but the local engine has no sidecar",
			Allowed: "no sidecar", Fix: "remove it"})
	}
	c.Sealing = v1alpha1.SealingOff
	return ps
}

func (c *Class) setSizes(s v1alpha1.VolumeClassSpec) (ps []Problem) {
	c.MinSize, c.MaxSize = MinSize, MaxSize
	read := func(key, value string, to *int64) {
		if value == "" {
			return
		}
		n, bad := ParseSize(value)
		if bad != nil {
			bad.Key = key
			ps = append(ps, *bad)
			return
		}
		*to = n
	}
	read("spec.minSize", s.MinSize, &c.MinSize)
	read("spec.maxSize", s.MaxSize, &c.MaxSize)
	read("spec.defaultSize", s.DefaultSize, &c.DefaultSize)
	if len(ps) > 0 {
		return ps
	}
	if c.MinSize > c.MaxSize {
		ps = append(ps, Problem{Key: "spec.minSize", Value: s.MinSize, HasValue: true, What: "is above spec.maxSize " + Quote(s.MaxSize),
			Allowed: "at most spec.maxSize", Fix: "lower minSize or raise maxSize"})
	} else if d := c.DefaultSize; d != 0 && (d < c.MinSize || d > c.MaxSize) {
		ps = append(ps, Problem{Key: "spec.defaultSize", Value: s.DefaultSize, HasValue: true, What: "is outside the class's bounds",
			Allowed: c.sizes(), Fix: "choose a default within the bounds"})
	}
	return ps
}

// sizes formats the size bounds of the class for a message.
func (c *Class) sizes() string {
	return "from " + formatSize(c.MinSize) + " to " + formatSize(c.MaxSize)
}

func (c *Class) setTrace(t v1alpha1.TracePolicy) (ps []Problem) {
	c.Trace, c.TracePolicy = Trace{Kind: TraceEvery}, tracePolicyOf(t)
	known := traceKinds()
	if t.Allowed == nil {
		for _, k := range known {
			c.Allowed = append(c.Allowed, TraceKind(k))
		}
	}
	for _, k := range t.Allowed {
		if !slices.Contains(known, k) {
			ps = append(ps, Problem{Key: "spec.trace.allowed", Value: k, HasValue: true, What: "is unknown",
				Allowed: strings.Join(known, ", "), Fix: didYouMean(k, known, "remove it")})
			continue
		}
		c.Allowed = append(c.Allowed, TraceKind(k))
	}
	if t.Default == "" {
		return ps
	}
	parsed, err := ParseTrace(t.Default)
	if err != nil {
		return append(ps, Problem{Key: "spec.trace.default", Value: t.Default, HasValue: true, What: "is not a valid trace setting",
			Allowed: traceAllowed, Fix: traceFix(t.Default, `use "every"`)})
	}
	c.Trace = parsed
	return ps
}

// allows reports whether a pod may choose the trace setting t. The class's default is always
// allowed.
func (c *Class) allows(t Trace) bool { return t == c.Trace || slices.Contains(c.Allowed, t.Kind) }

// allowed formats the trace settings that the class allows for a message.
func (c *Class) allowed() string {
	texts := []string{c.Trace.String()}
	for _, k := range c.Allowed {
		text := string(k)
		switch k {
		case TraceRatio:
			text = ratioForm
		case TraceSlow:
			text = slowForms
		}
		if text != texts[0] {
			texts = append(texts, text)
		}
	}
	return strings.Join(texts, ", ")
}

func didYouMean(s string, candidates []string, otherwise string) string {
	if n := Nearest(s, candidates); n != "" {
		return fmt.Sprintf("use %q", n)
	}
	return otherwise
}
