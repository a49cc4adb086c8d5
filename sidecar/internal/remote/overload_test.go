package remote

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// These tests cover what keeps an overloaded volume from replacing its owner again and again.

func TestOnlyOneClientsLastingFailureMovesTheOwner(t *testing.T) {
	// claimAfter sends a complaint every second, and returns when the keeper claims, or after ten minutes.
	claimAfter := func(clients int, pod func(second int) string) time.Duration {
		var c Candidacy
		began := time.Now()
		for i := 0; i < 600 && !c.Complaint(pod(i), Group{Self: 1, Leader: 2, Voters: []uint64{1, 2, 3}, Clients: clients}); i++ {
			time.Sleep(time.Second)
		}
		return time.Since(began)
	}
	synctest.Test(t, func(t *testing.T) {
		same := func(int) string { return "a" }
		require.Equal(t, time.Second, claimAfter(3, same))
		require.Equal(t, 25*time.Second, claimAfter(100, same))
		require.Equal(t, 10*time.Minute, claimAfter(100, func(second int) string { return fmt.Sprint(second / 10) }))
	})
}

func TestASlowClientDoesNotMoveTheOwner(t *testing.T) {
	for handshake, owners := range map[time.Duration]int{0: 2, 2 * promptDial: 1} {
		synctest.Test(t, func(t *testing.T) {
			n := newTopology(t, 0, -1)
			n.handshake = handshake
			p := n.addPodOn(3)
			n.fail([2]int{3, 0})
			n.longestPause(time.Minute, p)
			require.Len(t, n.owners, owners, "with handshakes of %v", handshake)
		})
	}
}

func TestTheLobbyHoldsLongerForMoreClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l Lobby
		wait := func(clients int) time.Duration {
			began := time.Now()
			l.Wait(t.Context(), clients)
			return time.Since(began)
		}
		require.Zero(t, wait(1))
		require.Equal(t, 10*holdPerClient, wait(11))
		require.Equal(t, maxHold, wait(1000))
		time.AfterFunc(time.Millisecond, l.Open)
		require.Equal(t, time.Millisecond, wait(1000), "a new owner serves its waiting clients at once")
	})
}

func TestFalseAlarmsRaiseTheSilenceTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s silences
		l := &link{address: "a"}
		for _, want := range []time.Duration{6 * time.Second, 12 * time.Second, 12 * time.Second} {
			s.ended(l, errSilent)
			require.Equal(t, silenceTimeout, s.at("b").now(), "another owner starts afresh")
			l.silence = s.at("a")
			require.Equal(t, want, l.silence.now())
		}
		s.ended(l, ErrMalformed)
		require.Equal(t, silenceTimeout, s.at("a").now())
		time.Sleep(falseAlarmMemory)
		require.Equal(t, silenceTimeout, l.silence.now())
	})
}
