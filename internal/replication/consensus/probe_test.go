package consensus

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func (c *cluster) probe() (round uint64) {
	round = c.cores[1].RequestProbe()
	c.ready(1)
	c.settle()
	return round
}

func (c *cluster) confirmed(round uint64) bool {
	confirmed, _ := c.cores[1].Probed(round, 1)
	return confirmed
}

func TestProbeNeedsAQuorumOfVoters(t *testing.T) {
	c := leading(t, 4)
	c.append(0, 1)
	c.settle()
	require.True(t, c.confirmed(c.probe()))
	_, possible := c.cores[1].Probed(1, 2)
	require.False(t, possible, "the log ends in another epoch")

	c.lost = func(m Message) bool { return m.From == 2 || m.From == 3 }
	first, second := c.probe(), c.probe()
	require.False(t, c.confirmed(first))

	c.lost = func(m Message) bool { return m.From == 2 }
	for range 2 { // the second round may go to the fastest voter only
		c.cores[1].Tick()
		c.ready(1)
		c.settle()
	}
	require.True(t, c.confirmed(second))
}

// TestProbeOfAReplacedLeader checks that voters that have elected another leader do not respond.
func TestProbeOfAReplacedLeader(t *testing.T) {
	c := leading(t)
	c.append(0, 1)
	c.settle()
	c.lost = func(m Message) bool { return (m.From == 1 || m.To == 1) && m.Probe == nil }
	for ticks := 0; !c.cores[2].leads && !c.cores[3].leads; ticks++ {
		require.Less(t, ticks, 1000)
		for _, id := range []uint64{2, 3} {
			c.cores[id].Tick()
			c.ready(id)
		}
		c.settle()
	}
	require.False(t, c.confirmed(c.probe()))
	require.True(t, c.cores[1].leads, "the old leader has not noticed")
}
