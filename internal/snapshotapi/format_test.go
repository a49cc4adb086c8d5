package snapshotapi_test

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/golden"
	"github.com/remora-storage/remora/internal/snapshotapi"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
)

var requests = map[string]snapshotapi.Request{
	"create>":  {Op: snapshotapi.Create, Volume: "v", Name: "n", Hold: "h"},
	"status>":  {Op: snapshotapi.Status, Volume: "v", Name: "n"},
	"cancel>":  {Op: snapshotapi.Cancel, Volume: "v", Name: "n"},
	"hold>":    {Op: snapshotapi.Hold, Volume: "v", Limit: 10 * time.Second},
	"release>": {Op: snapshotapi.Release, Volume: "v", Hold: "h"},
}

func samples() golden.Samples {
	at := time.Unix(1e9, 0).UTC()
	full := snapshot.Status{Phase: snapshot.Waiting, Name: "n", Time: at, Error: "the bucket has no room"}
	full.ErrorCode = snapshotapi.CodeBucketFull
	unknown := snapshotapi.Result{Error: "no such snapshot"}
	unknown.ErrorCode = snapshotapi.CodeNotFound
	all := golden.Samples{
		"hold<":    snapshotapi.Result{Hold: "h"},
		"stored<":  snapshot.Status{Snapshot: pack.Snapshot{Number: 3, Phase: pack.Stored, Name: "n", Time: at, Bytes: 8192, Sent: 4096}},
		"full<":    full,
		"unknown<": unknown,
		"reply":    snapshotapi.NewReply(http.StatusOK, snapshotapi.Result{Hold: "h"}),
	}
	for name, r := range requests {
		all[name] = r.Route()
	}
	return all
}

func TestGoldenMessages(t *testing.T) {
	golden.Check(t, samples().Encode(t))
	checkUnderstood(t, golden.Current(t))
}

func TestReleasedMessages(t *testing.T) {
	samples().CheckDecoding(t, golden.Released(t))
	checkUnderstood(t, golden.Released(t))
}

func checkUnderstood(t *testing.T, all golden.Messages) {
	for name, want := range requests {
		got, err := golden.Decode[snapshotapi.Route](t, all, name).Request()
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	result, err := golden.Decode[snapshotapi.Reply](t, all, "reply").Result()
	require.NoError(t, err)
	require.Equal(t, "h", result.Hold)

	_, err = snapshotapi.Reply{Code: http.StatusNotFound, Body: []byte(all["unknown<"])}.Result()
	require.ErrorIs(t, err, snapshotapi.ErrNotFound)

	result, err = snapshotapi.Reply{Code: http.StatusOK, Body: []byte(all["full<"])}.Result()
	require.NoError(t, err)
	require.Equal(t, string(snapshot.Waiting), result.Phase)
	require.ErrorIs(t, result.Err(), snapshotapi.ErrBucketFull)
}

func FuzzRoute(f *testing.F) {
	golden.Seed(f)
	f.Fuzz(func(t *testing.T, text []byte) {
		var route snapshotapi.Route
		if json.Unmarshal(text, &route) != nil {
			return
		}
		r, err := route.Request()
		if err != nil {
			require.ErrorIs(t, err, snapshotapi.ErrInvalid)
			return
		}
		again, err := r.Route().Request()
		require.NoError(t, err)
		require.Equal(t, r, again)
	})
}

func FuzzReply(f *testing.F) {
	golden.Seed(f)
	f.Fuzz(func(t *testing.T, body []byte) {
		_, err := snapshotapi.Reply{Code: http.StatusConflict, Body: body}.Result()
		require.NotEmpty(t, err.Error(), "a refusal is an error, whatever its body")
	})
}
