package webhook

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/webhook/spec"
)

// The known fields of a VolumeClass. Unknown fields are rejected so that no setting is ignored
// silently.
var (
	classFields = []string{"apiVersion", "kind", "metadata", "spec", "status"}
	specFields  = []string{"replicas", "witness", "durability", "sealing", "engine", "minSize", "maxSize", "defaultSize", "sidecar", "trace", "snapshots",
		"reclaim", "keepFor", "nodeSelector", "witnessNodeSelector", "failover", "evictAbove", "evictAfter", "ship", "shipKeep", "bucket", "directIO",
		"limits", "namespaces", "blockNamespaces", "diskTags", "restore", "locality", "standby", "peerReads", "remoteWrites", "bucketScrub"}
	standbyFields  = []string{"warm", "lease"}
	scrubFields    = []string{"every", "rate"}
	limitFields    = []string{"iops", "bandwidth"}
	bucketFields   = []string{"url", "secret", "identity", "recoveryKey", "retiredKey", "local"}
	snapshotFields = []string{"keep", "schedule", "timeZone", "retention"}
	sidecarFields  = []string{"resources"}
	resourceFields = []string{"requests", "limits"}
	traceFields    = []string{"default", "allowed", "directoryNames"}
)

// ParseClass parses a VolumeClass from JSON. The class must not be used if there are problems.
func ParseClass(data []byte) (spec.Class, []spec.Problem) {
	root, err := fromJSON(data)
	if err != nil {
		return spec.Class{}, []spec.Problem{{Key: "manifest", What: "is not JSON: " + err.Error(), Allowed: "a VolumeClass", Fix: "correct the JSON syntax"}}
	}
	return readClass(root)
}

// readClass parses and validates a VolumeClass document.
func readClass(root *yaml.Node) (spec.Class, []spec.Problem) {
	r := classReader{}
	r.fields("", root, classFields)
	s := r.mapping("spec", root)
	r.fields("spec.", s, specFields)
	trace := r.mapping("spec.trace", s)
	r.fields("spec.trace.", trace, traceFields)
	sidecar := r.mapping("spec.sidecar", s)
	r.fields("spec.sidecar.", sidecar, sidecarFields)
	snapshots := r.snapshotPolicy(r.mapping("spec.snapshots", s))
	v := v1alpha1.VolumeClassSpec{
		Replicas:     r.integer("spec.replicas", s, "1, 3, 5", "use 3, without quotes"),
		Witness:      r.flag("spec.witness", s),
		Durability:   v1alpha1.Durability(r.text("spec.durability", s)),
		DirectIO:     v1alpha1.DirectIO(r.text("spec.directIO", s)),
		PeerReads:    v1alpha1.PeerReads(r.text("spec.peerReads", s)),
		RemoteWrites: v1alpha1.RemoteWrites(r.text("spec.remoteWrites", s)),
		Sealing:      v1alpha1.Sealing(r.text("spec.sealing", s)),
		Engine:       v1alpha1.Engine(r.text("spec.engine", s)),
		Sidecar:      v1alpha1.SidecarPolicy{Resources: r.resources("spec.sidecar.resources", sidecar)},
		MinSize:      r.text("spec.minSize", s),
		MaxSize:      r.text("spec.maxSize", s),
		DefaultSize:  r.text("spec.defaultSize", s),
		Trace:        v1alpha1.TracePolicy{Default: r.text("spec.trace.default", trace), Allowed: r.texts("spec.trace.allowed", trace)},
		EvictAbove:   r.text("spec.evictAbove", s),
		EvictAfter:   r.text("spec.evictAfter", s),
		Ship:         r.text("spec.ship", s),
		ShipKeep:     r.text("spec.shipKeep", s),
		Snapshots:    snapshots,
	}
	if standby := r.mapping("spec.standby", s); standby != nil {
		r.fields("spec.standby.", standby, standbyFields)
		v.Standby = &v1alpha1.StandbyPolicy{Warm: *cmp.Or(r.flag("spec.standby.warm", standby), new(false)),
			Lease: r.text("spec.standby.lease", standby)}
	}
	if names := r.flag("spec.trace.directoryNames", trace); names != nil {
		v.Trace.DirectoryNames = *names
	}
	v.ClusterPolicy = v1alpha1.ClusterPolicy{
		Reclaim:      v1alpha1.Reclaim(r.text("spec.reclaim", s)),
		KeepFor:      r.text("spec.keepFor", s),
		Locality:     v1alpha1.Locality(r.text("spec.locality", s)),
		NodeSelector: r.textsByKey("spec.nodeSelector", s),
		Failover:     v1alpha1.Failover(r.text("spec.failover", s)),
		Limits:       r.limits(r.mapping("spec.limits", s)),
		Namespaces:   r.texts("spec.namespaces", s),
		DiskTags:     r.texts("spec.diskTags", s),
		Restore:      v1alpha1.RestorePolicy(r.text("spec.restore", s)),

		WitnessNodeSelector: r.textsByKey("spec.witnessNodeSelector", s),
		BlockNamespaces:     r.texts("spec.blockNamespaces", s),
	}
	scrub := r.mapping("spec.bucketScrub", s)
	r.fields("spec.bucketScrub.", scrub, scrubFields)
	v.BucketScrub = v1alpha1.BucketScrub{Every: r.text("spec.bucketScrub.every", scrub),
		Rate: v1alpha1.Rate(r.text("spec.bucketScrub.rate", scrub))}
	bucket := r.mapping("spec.bucket", s)
	r.fields("spec.bucket.", bucket, bucketFields)
	v.Bucket = v1alpha1.BucketSpec{URL: r.text("spec.bucket.url", bucket), Secret: r.text("spec.bucket.secret", bucket),
		RecoveryKey: r.text("spec.bucket.recoveryKey", bucket), RetiredKey: r.text("spec.bucket.retiredKey", bucket),
		Identity: v1alpha1.BucketIdentity(r.text("spec.bucket.identity", bucket))}
	v.Bucket.Local = *cmp.Or(r.flag("spec.bucket.local", bucket), new(false))
	c, problems := spec.NewClass(text(root, "metadata", "name"), v)
	return c, append(r.problems, problems...)
}

// limits reads spec.limits. Unlike the decoded type, it can tell a limit of zero from no limit.
func (r *classReader) limits(n *yaml.Node) v1alpha1.IOLimits {
	r.fields("spec.limits.", n, limitFields)
	set := map[string]string{}
	if iops := r.integer("spec.limits.iops", n, "100 or more", "use, for example, 3000"); iops != nil {
		set[spec.ParameterIOPS] = strconv.Itoa(*iops)
	}
	if value("bandwidth", n) != nil {
		set[spec.ParameterBandwidth] = r.text("spec.limits.bandwidth", n)
	}
	limits, problems := spec.ParseLimits("spec.", set)
	r.problems = append(r.problems, problems...)
	return limits
}

func (r *classReader) resources(key string, n *yaml.Node) *v1alpha1.SidecarResources {
	m := r.mapping(key, n)
	if m == nil {
		return nil
	}
	r.fields(key+".", m, resourceFields)
	return &v1alpha1.SidecarResources{Requests: r.textsByKey(key+".requests", m), Limits: r.textsByKey(key+".limits", m)}
}

func (r *classReader) textsByKey(key string, n *yaml.Node) map[string]string {
	m := r.mapping(key, n)
	if m == nil {
		return nil
	}
	all := map[string]string{}
	for i := 0; i+1 < len(m.Content); i += 2 {
		name := m.Content[i].Value
		all[name] = r.scalar(key+"."+name, m.Content[i+1])
	}
	return all
}

type classReader struct{ problems []spec.Problem }

func (r *classReader) bad(key string, n *yaml.Node, what, allowed, fix string) {
	r.problems = append(r.problems, spec.Problem{Key: key, Value: n.Value, HasValue: n.Kind == yaml.ScalarNode, What: what, Allowed: allowed, Fix: fix})
}

func (r *classReader) fields(prefix string, n *yaml.Node, known []string) {
	if n == nil || n.Kind != yaml.MappingNode {
		return
	}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i].Value
		if slices.Contains(known, key) {
			continue
		}
		fix := "remove it"
		if near := spec.Nearest(key, known); near != "" {
			fix = "use " + prefix + near
		}
		r.bad(prefix+key, n.Content[i+1], "is an unknown field", strings.Join(known, ", "), fix)
	}
}

// value returns the field of n named by the last element of a dotted key, or nil if the field is
// absent or null.
func value(key string, n *yaml.Node) *yaml.Node {
	v := get(n, key[strings.LastIndexByte(key, '.')+1:])
	if v != nil && v.ShortTag() == "!!null" {
		return nil
	}
	return v
}

func (r *classReader) mapping(key string, n *yaml.Node) *yaml.Node {
	v := value(key, n)
	if v != nil && v.Kind != yaml.MappingNode {
		r.bad(key, v, "is not a mapping", "fields and their values", "indent its fields below it")
		return nil
	}
	return v
}

func (r *classReader) integer(key string, n *yaml.Node, allowed, fix string) *int {
	v := value(key, n)
	if v == nil {
		return nil
	}
	i, err := strconv.Atoi(v.Value)
	if err != nil || v.ShortTag() != "!!int" {
		r.bad(key, v, "is not a whole number", allowed, fix)
		return nil
	}
	return &i
}

func (r *classReader) flag(key string, n *yaml.Node) *bool {
	v := value(key, n)
	if v == nil {
		return nil
	}
	if v.ShortTag() != "!!bool" {
		r.bad(key, v, "is neither true nor false", "true, false", "use true, or omit the field")
		return nil
	}
	yes := strings.EqualFold(v.Value, "true") // YAML also allows True and TRUE
	return &yes
}

// text reads a string field. Unquoted values such as on or 5 are taken literally, because YAML 1.2
// treats on as a string and 5 is a valid size.
func (r *classReader) text(key string, n *yaml.Node) string { return r.scalar(key, value(key, n)) }

func (r *classReader) scalar(key string, v *yaml.Node) string {
	if v == nil || v.ShortTag() == "!!null" {
		return ""
	}
	if v.Kind != yaml.ScalarNode {
		r.bad(key, v, "is not a string", "a string", "use a single value")
		return ""
	}
	return v.Value
}

func (r *classReader) texts(key string, n *yaml.Node) []string {
	v := value(key, n)
	if v == nil {
		return nil
	}
	list := []string{}
	if v.Kind != yaml.SequenceNode {
		r.bad(key, v, "is not a list", "a list of strings", fmt.Sprintf("use [%s]", v.Value))
		return list
	}
	for _, e := range v.Content {
		list = append(list, e.Value)
	}
	return list
}
