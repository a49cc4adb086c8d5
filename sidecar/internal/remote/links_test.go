package remote

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/meta"
)

// topology is a world with keepers on nodes 0 to 2, and none on nodes 3 and 4. Its links can fail for good.
// The keeper that leads owns the volume; the simulations of package replication cover the elections.
type topology struct {
	*world
	candidacies [3]Candidacy
	file        meta.Ino
	handshake   time.Duration // how long each dial takes

	linksMu sync.Mutex
	leader  int
	broken  [5][5]bool // by sender and recipient
	maxSize int        // of the writes that a broken link still carries
}

func newTopology(t *testing.T, leader, maxSize int) *topology {
	return &topology{world: newWorld(t, uint64(leader)), leader: leader, maxSize: maxSize}
}

func (n *topology) connected(a, b int) bool { return !n.broken[a][b] && !n.broken[b][a] }

func (n *topology) hasQuorum(k int) bool { return n.connected(k, (k+1)%3) || n.connected(k, (k+2)%3) }

// fail breaks directed links, and elects another leader if the current one has lost its quorum.
func (n *topology) fail(links ...[2]int) {
	n.linksMu.Lock()
	for _, l := range links {
		n.broken[l[0]][l[1]] = true
	}
	next := (n.leader + 1) % 3
	deposed := !n.hasQuorum(n.leader) && n.hasQuorum(next)
	n.linksMu.Unlock()
	if deposed {
		n.elect(next)
	}
}

func (n *topology) elect(keeper int) {
	n.takeOver()
	n.linksMu.Lock()
	defer n.linksMu.Unlock()
	n.candidacies[n.leader].Resigned()
	n.leader = keeper
}

func (n *topology) addPodOn(node int) *pod {
	p := &pod{w: n.world, name: strconv.Itoa(node), session: 7, addresses: func() []string { return []string{"0", "1", "2"} }}
	p.dial = func(address string) (*pipeEnd, error) {
		time.Sleep(n.handshake)
		keeper, err := strconv.Atoi(address)
		client, server := newPipe(n.t.Context(), n.delay)
		client.drops, server.drops = n.drops(node, keeper), n.drops(keeper, node)
		go n.serve(keeper, server)
		return client, err
	}
	p.start()
	n.file = p.create(p.name, 0o100000)
	return p
}

func (n *topology) drops(from, to int) func(int) bool {
	return func(bytes int) bool {
		n.linksMu.Lock()
		defer n.linksMu.Unlock()
		return n.broken[from][to] && bytes > n.maxSize
	}
}

func (n *topology) serve(keeper int, conn *pipeEnd) {
	defer conn.Close()
	h, err := ReadHello(conn)
	if err != nil {
		return
	}
	n.linksMu.Lock()
	leader, follows := n.leader, n.connected(keeper, n.leader)
	n.linksMu.Unlock()
	if keeper == leader {
		n.owner().server.Serve(n.t.Context(), h, func() error { return nil })
		return
	}
	reaches := func(k int) bool { return !slices.Contains(h.Unreachable, strconv.Itoa(k)) }
	group := Group{Self: uint64(keeper), Leader: uint64(leader), Voters: []uint64{0, 1, 2}}
	if follows && reaches(keeper) && !reaches(leader) && n.candidacies[keeper].Complaint(h.Pod, group) {
		n.elect(keeper)
	}
	h.Refuse(errors.New("not the owner"))
}

// longestPause has the pods write and read full packets for d.
func (n *topology) longestPause(d time.Duration, pods ...*pod) (longest time.Duration) {
	ctx, cancel := context.WithTimeout(n.t.Context(), d)
	defer cancel()
	pauses := make(chan time.Duration)
	for _, p := range pods {
		go func() {
			var most time.Duration
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				began, done := time.Now(), make(chan struct{})
				go func() {
					for _, r := range []Request{{Op: OpWrite, Ino: n.file, Data: make([]byte, 800)}, {Op: OpRead, Ino: n.file, Length: 800}} {
						if reply, err := p.try(r); err != nil || reply.Errno != 0 {
							return
						}
					}
					close(done)
				}()
				select {
				case <-done:
				case <-ctx.Done():
				}
				most = max(most, time.Since(began))
			}
			pauses <- most
		}()
	}
	for range pods {
		longest = max(longest, <-pauses)
	}
	return longest
}

// TestSimulationOfLinks breaks each of the 64 subsets of six directed links, under each leader, either completely
// or for large writes. The pod is on a keeper's node, or on a node of its own.
func TestSimulationOfLinks(t *testing.T) {
	for node, links := range map[int][][2]int{
		0: {{0, 1}, {1, 0}, {0, 2}, {2, 0}, {1, 2}, {2, 1}},
		3: {{3, 0}, {0, 3}, {3, 1}, {1, 3}, {3, 2}, {2, 3}},
	} {
		for i := range 64 * 3 * 2 {
			if testing.Short() && i%7 != 0 {
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				n := newTopology(t, i/64%3, []int{-1, 700}[i/(64*3)])
				p := n.addPodOn(node)
				var broken [][2]int
				for bit, l := range links {
					if i>>bit&1 == 1 {
						broken = append(broken, l)
					}
				}
				about := fmt.Sprintf("pod on %d, leader %d, broken %v above %d bytes", node, n.leader, broken, n.maxSize)
				n.fail(broken...)
				suits := func(keeper int) bool { return n.connected(node, keeper) && n.hasQuorum(keeper) }
				owners, stays := len(n.owners), suits(n.leader)
				if pause := n.longestPause(20*time.Second, p); suits(0) || suits(1) || suits(2) {
					require.Less(t, pause, 15*time.Second, "writes do not resume: %s", about)
				} else {
					stays = true
				}
				if stays {
					require.Len(t, n.owners, owners, "the owner has moved in vain: %s", about)
				}
			})
		}
	}
}

func TestOwnershipSettlesWhereAllClientsReachIt(t *testing.T) {
	for i := range 3 * 3 * 3 {
		synctest.Test(t, func(t *testing.T) {
			n := newTopology(t, i%3, -1)
			a, b := n.addPodOn(3), n.addPodOn(4)
			n.fail([2]int{3, i / 3 % 3}, [2]int{i / 9, 4})
			n.longestPause(time.Minute, a, b)
			require.Less(t, n.longestPause(time.Minute, a, b), time.Second, "writes do not resume: case %d", i)
			require.LessOrEqual(t, len(n.owners), 3, "the owner has moved in vain: case %d", i)
		})
	}
}
