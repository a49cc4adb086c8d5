package dev

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/remora-storage/remora/sidecar/status"
)

// WriteTable writes a report as text: one line per volume, and one line per replica for volumes
// with several replicas.
func WriteTable(w io.Writer, r status.Report) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	leads := leaders(&r)
	fmt.Fprintln(t, "POD\tNODE\tPID\tVOLUME\tSTATE\tUSED\tSIZE\tCOPIES\tDURABILITY\tDIRECT-IO\tMOUNT")
	for _, p := range r.Pods {
		pid := "-"
		if p.PID != nil {
			pid = fmt.Sprint(*p.PID)
		}
		if len(p.Volumes) == 0 {
			fmt.Fprintf(t, "%s\t%s\t%s\t-\t-\t-\t-\t-\t-\t-\t-\n", p.Name, p.Node, pid)
		}
		for _, v := range p.Volumes {
			have := replicaSummary(v.Replicas)
			if v.State == status.Mounted && len(v.Replicas) > 1 && leads[tenant(&p)+v.Volume] == "" {
				have += ", no leader: writes are blocked"
			}
			if v.InBucket > 0 {
				have += ", " + humanSize(v.InBucket) + " in the bucket"
			}
			if full := fullNodes(v.Replicas); len(full) > 0 {
				have += ", disk full on " + strings.Join(full, ", ")
				if slices.Contains(full, p.Node) || !quorumHasSpace(v.Replicas) {
					have += ": ENOSPC"
				} else {
					have += ": new writes are not replicated there"
				}
			}
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", p.Name, p.Node, pid, tenant(&p)+v.Volume, v.State,
				humanSize(v.Used), humanSize(v.Size), have, cmp.Or(v.Durability, "-"), cmp.Or(v.DirectIO, "-"), v.Mount)
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	writeBucket(w, r)
	if err := writeDisks(w, r); err != nil {
		return err
	}
	return writeReplicas(w, r, leads)
}

// leaders returns the ID of each volume's Raft leader, as reported by the replica with the highest
// term.
func leaders(r *status.Report) map[string]string {
	best, leads := map[string]uint64{}, map[string]string{}
	for _, p := range r.Pods {
		for _, h := range p.Hosted {
			if volume := tenant(&p) + h.Volume; h.Leader != "" && h.Term >= best[volume] {
				best[volume], leads[volume] = h.Term, h.Leader
			}
		}
	}
	return leads
}

// writeReplicas writes the table of replicas for volumes that have several, and for volumes that no
// pod currently mounts.
func writeReplicas(w io.Writer, r status.Report, leads map[string]string) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	mounted := map[string]bool{}
	for _, p := range r.Pods {
		for _, v := range p.Volumes {
			mounted[tenant(&p)+v.Volume] = true
		}
	}
	head := "\nVOLUME\tREPLICA\tNODE\tSERVED BY\tROLE\tSTATE\tINDEX\tTO COME\n"
	line := func(volume string, c status.Replica) {
		fmt.Fprintf(t, "%s%s\t%s\n", head, volume, replicaLine(&c, leads[volume]))
		head = ""
	}
	listed := map[string]bool{} // several pods can mount a shared volume
	for _, p := range r.Pods {
		for _, v := range p.Volumes {
			if volume := tenant(&p) + v.Volume; len(v.Replicas) > 1 && !listed[volume] {
				listed[volume] = true
				for _, c := range v.Replicas {
					line(volume, c)
				}
			}
		}
	}
	unmounted := map[string][]status.Replica{}
	for _, p := range r.Pods {
		for _, h := range p.Hosted {
			if volume := tenant(&p) + h.Volume; !mounted[volume] {
				unmounted[volume] = append(unmounted[volume], status.Replica{ID: h.ID, Pod: p.Name, Node: p.Node, Role: h.Role, State: h.State,
					MatchIndex: h.Applied, Missing: h.Missing, Witness: h.Role == status.Witness, Kept: h.Kept, Full: h.Full, CatchUp: h.CatchUp})
			}
		}
	}
	for _, volume := range slices.Sorted(maps.Keys(unmounted)) {
		for _, c := range unmounted[volume] {
			line(volume, c)
		}
	}
	return t.Flush()
}

func replicaLine(c *status.Replica, leader string) string {
	role, missing := c.Role, "-"
	if c.ID != "" && leader == c.ID {
		role += " (leads)"
	}
	if c.Witness && c.Role != status.Witness {
		role = "witness (" + role + ")"
	}
	if c.Witness {
		role += ", keeps " + humanSize(c.Kept)
	}
	if c.CatchUp != nil {
		missing = c.CatchUp.String()
	} else if c.Missing > 0 {
		missing = humanSize(c.Missing)
	}
	return fmt.Sprintf("%s\t%s\t%s\t%s\t%s\t%d\t%s", cmp.Or(c.ID, "-"), cmp.Or(c.Node, "-"), cmp.Or(c.Pod, "-"), role, c.State, c.MatchIndex, missing)
}

// tenant returns the prefix for the titles of a process's volumes: "" in the default namespace,
// otherwise the namespace and a dot. Different tenants may have volumes of the same name.
func tenant(p *status.Pod) string {
	for _, v := range p.Volumes {
		if !v.Remote {
			return strings.TrimSuffix(p.Name, strings.TrimPrefix(v.Volume, v.Name+"-"))
		}
	}
	if len(p.Volumes) > 0 { // the name of a shared volume does not include that of the pod
		return p.Name[:strings.IndexByte(p.Name, '.')+1]
	}
	return strings.TrimSuffix(p.Name, keeperName(p.Node))
}

// replicaSummary formats how many replicas are in sync and the states of the others, as in "2/3 (1
// Syncing)".
func replicaSummary(replicas []status.Replica) string {
	good, all, order, others, witness := 0, 0, []string{}, map[string]int{}, ""
	for _, r := range replicas {
		if r.Witness {
			if witness = " + witness"; r.State != status.InSync || r.Role != status.Witness {
				witness = fmt.Sprintf(" + witness (%s, %s)", r.Role, r.State)
			}
			continue
		}
		all++
		if r.State == status.InSync {
			good++
			continue
		}
		if others[r.State] == 0 {
			order = append(order, r.State)
		}
		others[r.State]++
	}
	text := fmt.Sprintf("%d/%d", good, all)
	for n, state := range order {
		order[n] = fmt.Sprintf("%d %s", others[state], state)
	}
	if len(order) > 0 {
		text += " (" + strings.Join(order, ", ") + ")"
	}
	if witness != "" && good < 2 {
		witness += ", one replica"
	}
	return text + witness
}

// quorumHasSpace reports whether a majority of the voters is running and can store further writes.
func quorumHasSpace(replicas []status.Replica) bool {
	voters, usable := 0, 0
	for _, r := range replicas {
		if r.Role == status.Learner {
			continue
		}
		if voters++; !r.Full && r.State != status.Lost && r.State != status.Offline {
			usable++
		}
	}
	return usable > voters/2
}

// fullNodes returns the nodes whose disks cannot store further writes.
func fullNodes(replicas []status.Replica) (nodes []string) {
	for _, r := range replicas {
		if r.Full && r.State != status.Lost && r.State != status.Offline {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// humanSize formats a byte count with binary units, as in "20Gi", "1.5Gi" or "512".
func humanSize(n uint64) string {
	const units = "KMGTPE"
	if n < 1024 {
		return fmt.Sprint(n)
	}
	x, unit := float64(n), -1
	for x >= 1023.95 && unit < len(units)-1 {
		x, unit = x/1024, unit+1
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", x), ".0") + units[unit:unit+1] + "i"
}
