package consensus

import pb "go.etcd.io/raft/v3/raftpb"

// Found is the former name of Bootstrap.
//
// Deprecated: use Bootstrap.
func (c *Core) Found(members *pb.ConfState) error { return c.Bootstrap(members) }

// Behind is the former name of AppendCommitted.
//
// Deprecated: use AppendCommitted.
func (c *Core) Behind(m *pb.Message) error { return c.AppendCommitted(m) }

// Ask is the former name of ForceCampaign.
//
// Deprecated: use ForceCampaign.
func (c *Core) Ask(to uint64) { c.ForceCampaign(to) }

// AskAgain is the former name of RetryStateTransfers.
//
// Deprecated: use RetryStateTransfers.
func (c *Core) AskAgain() { c.RetryStateTransfers() }

// Learn is the former name of CommitMatching.
//
// Deprecated: use CommitMatching.
func (c *Core) Learn(terms []TermStart, upTo uint64) error { return c.CommitMatching(terms, upTo) }
