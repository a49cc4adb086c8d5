package controller

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"

	"github.com/remora-storage/remora/internal/cluster/controller/rules"
)

// eventLog keeps the type and reason of each event that is created.
type eventLog struct {
	client.Client
	err      error // returned by Create if set
	recorded []string
	last     string // message
}

func (l *eventLog) Create(_ context.Context, o client.Object, _ ...client.CreateOption) error {
	if e := o.(*corev1.Event); l.err == nil {
		l.recorded, l.last = append(l.recorded, e.Type+" "+e.Reason), e.Message
	}
	return l.err
}

func TestEachIsolationAndItsEndAreRecordedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const isolated, reconnected = "Warning ControllerIsolated", "Normal ControllerReconnected"
		log := &eventLog{Client: fake.NewClientBuilder().Build()}
		c := &controller{cfg: Config{Logger: slog.New(slog.DiscardHandler)}, live: log, metrics: newMetrics(), workers: 1,
			quiet: map[attempt]time.Time{}}
		self := &corev1.Pod{Namespace: "remora-system", Name: "controller", UID: "controller"}
		isolate := func() { // with a new Decider, as after a handover
			c.act(t.Context(), rules.New(rules.Defaults()), []rules.Action{
				{Verb: rules.Notify, Object: self, Warning: true, Reason: rules.ReasonIsolated}})
		}

		c.endIsolation(t.Context(), self)
		require.Empty(t, log.recorded, "the controller was never isolated")
		isolate()
		isolate()
		c.endIsolation(t.Context(), self)
		c.endIsolation(t.Context(), self)
		isolate()
		require.Equal(t, []string{isolated, reconnected, isolated}, log.recorded)

		log.recorded, log.err = nil, errors.New("unavailable")
		c.endIsolation(t.Context(), self)
		log.err = nil
		c.endIsolation(t.Context(), self)
		require.Empty(t, log.recorded, "a retry is delayed")
		time.Sleep(actionInterval)
		c.endIsolation(t.Context(), self)
		require.Equal(t, []string{reconnected}, log.recorded)
	})
}

func TestEventsArePlainText(t *testing.T) {
	log := &eventLog{Client: fake.NewClientBuilder().Build()}
	c := &controller{live: log}
	require.NoError(t, c.record(t.Context(), rules.Action{Object: &corev1.Pod{}, Message: "a\x1b[2J\nb"}))
	require.Equal(t, `a\u001b[2J b`, log.last)
}
