// Package slowdisk compares how long the members of a replica group take to sync the same records. A disk
// is slow only in relation to the others, so a load that saturates all of them finds none.
//
// The package has no clock, lock or I/O. The caller divides time into windows of about two seconds.
package slowdisk

import (
	"cmp"
	"slices"
	"time"
)

const (
	// A disk is slow in a window if its mean latency is at least minLatency, and factor times that of a
	// quorum of other voters.
	minLatency = 100 * time.Millisecond
	factor     = 10

	// These are numbers of windows.
	slowAfter       = 2
	backloggedAfter = 5   // a disk that lets a backlog grow has failed
	failedAfter     = 150 // any slow disk has failed
	recoveredAfter  = 2   // consecutive, in which the disk was not slow
	expiredAfter    = 8   // consecutive, without a measurement
)

// Disk is a member whose disk is slow.
type Disk struct {
	Member uint64
	// Latency is its mean in the last slow window, and Others that of the slowest disk that a quorum needed.
	Latency, Others time.Duration
	// Failed means that the disk should no longer be used.
	Failed bool
}

type member struct {
	Disk
	total      time.Duration // of the syncs in this window
	syncs      int
	backlogged bool

	slow, normal, idle int // windows
}

func (m *member) mean() time.Duration { return m.total / time.Duration(m.syncs) }

// Detector holds the measurements of one group. Its zero value is ready for use.
type Detector struct{ members []*member }

func (d *Detector) member(id uint64) *member {
	i, found := slices.BinarySearchFunc(d.members, id, func(m *member, id uint64) int { return cmp.Compare(m.Member, id) })
	if !found {
		d.members = slices.Insert(d.members, i, &member{Member: id})
	}
	return d.members[i]
}

// Synced records the duration of a sync, or the age of one that is overdue.
func (d *Detector) Synced(id uint64, took time.Duration) {
	m := d.member(id)
	m.total, m.syncs = m.total+took, m.syncs+1
}

// Backlogged records that writers will soon have to wait for a member.
func (d *Detector) Backlogged(id uint64) { d.member(id).backlogged = true }

// EndWindow compares the voters.
func (d *Detector) EndWindow(voters []uint64) {
	d.members = slices.DeleteFunc(d.members, func(m *member) bool { return !slices.Contains(voters, m.Member) })
	var means []time.Duration
	for _, m := range d.members {
		if m.syncs > 0 {
			means = append(means, m.mean())
		}
	}
	slices.Sort(means)
	quorum := len(voters)/2 + 1
	for _, m := range d.members {
		switch {
		case m.syncs == 0 || len(means) <= quorum:
			m.idle++
		case m.mean() < max(minLatency, factor*means[quorum-1]):
			m.normal, m.idle = m.normal+1, 0
		default:
			m.slow, m.normal, m.idle = m.slow+1, 0, 0
			m.Latency, m.Others = m.mean(), means[quorum-1]
			m.Failed = m.Failed || m.slow >= failedAfter || m.slow >= backloggedAfter && m.backlogged
		}
		if m.normal >= recoveredAfter || m.idle >= expiredAfter {
			m.slow, m.Failed = 0, false
		}
		m.total, m.syncs, m.backlogged = 0, 0, false
	}
}

// Slow returns the slow disks, in the order of their members.
func (d *Detector) Slow() (slow []Disk) {
	for _, m := range d.members {
		if m.slow >= slowAfter {
			slow = append(slow, m.Disk)
		}
	}
	return slow
}
