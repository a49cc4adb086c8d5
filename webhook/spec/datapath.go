package spec

import (
	"fmt"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// setPeerReads sets when the owner of a volume reads from other replicas.
func (c *Class) setPeerReads(s v1alpha1.VolumeClassSpec) []Problem {
	p := Problem{Key: "spec.peerReads", Value: string(s.PeerReads), HasValue: true}
	switch {
	case s.PeerReads == "":
		return nil
	case s.Engine == v1alpha1.EngineLocal:
		p.What, p.Allowed, p.Fix = "is set, but the local engine has no other replicas", "no peerReads", "remove it"
	case s.PeerReads == v1alpha1.PeerReadsWhenSlow || s.PeerReads == v1alpha1.PeerReadsInZone || s.PeerReads == v1alpha1.PeerReadsWhenBusy:
		c.BalanceReads, c.LocalReads = s.PeerReads == v1alpha1.PeerReadsWhenBusy, s.PeerReads == v1alpha1.PeerReadsWhenSlow
		return nil
	default:
		p.What, p.Allowed = "is unknown", `"whenSlow", "inZone", "whenBusy"`
		p.Fix = didYouMean(p.Value, []string{"whenSlow", "inZone", "whenBusy"}, `use "whenSlow" for the fewest reads from peers, or omit the field`)
	}
	return []Problem{p}
}

// setRemoteWrites sets whether the writes of a remote mount return before they are durable.
func (c *Class) setRemoteWrites(s v1alpha1.VolumeClassSpec) []Problem {
	p := Problem{Key: "spec.remoteWrites", Value: string(s.RemoteWrites), HasValue: true, Allowed: `"durable"`}
	switch {
	case s.RemoteWrites == "" || s.RemoteWrites == v1alpha1.RemoteWritesDurable:
		return nil
	case s.RemoteWrites != v1alpha1.RemoteWritesPipelined:
		p.What, p.Allowed = "is unknown", `"durable", "pipelined"`
		p.Fix = didYouMean(p.Value, []string{"durable", "pipelined"}, `use "pipelined", or omit the field`)
	case s.Locality != v1alpha1.LocalityPreferred:
		p.What, p.Fix = "has no effect without locality: preferred", "set locality: preferred, or remove remoteWrites"
	case s.Durability == v1alpha1.DurabilityWrite:
		p.What, p.Fix = "conflicts with durability: write, with which each write waits for a quorum", "remove one of the two"
	default:
		c.PipelineWrites = true
		return nil
	}
	return []Problem{p}
}

// parseChoice parses a key of the flag --volume that has two values, and reports whether it has the second.
func parseChoice[T ~string](key, value string, first, second T) (bool, error) {
	if T(value) != first && T(value) != second {
		return false, fmt.Errorf("%s %q is not %q or %q", key, value, first, second)
	}
	return T(value) == second, nil
}
