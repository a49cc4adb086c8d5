package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/internal/longtest"
	"github.com/remora-storage/remora/webhook"
)

// moved maps released Go package and type names to the current ones. Their routes and JSON must not
// change.
var moved = strings.NewReplacer(
	// This was never a variable: the list took a placeholder of the test gateway for one.
	"environment AWS_BUCKET = read\n", "",
	"http controller ", "http cluster/controller ",
	"http keeper ", "http cluster/keeper ",
	"http node", "http cluster/node",
	"json admin.", "json cmd/internal/admin.",
	"json dev.placement ", "json dev.podPlacement ",
	"json doctor.", "json cmd/internal/doctor.",
	"json manifests/", "json hack/",
	"json node", "json cluster/node",
	"json sidecar/authority.deskAnswer ", "json sidecar/authority.pluginResponse ",
	"json sidecar/authority.deskRequest ", "json sidecar/authority.pluginRequest ",
	"json sidecar/replication.Verdict ", "json sidecar/replication/catchup.Verdict ",
	"json sidecar/replication.scrubbed ", "json sidecar/replication/catchup.scrubAnswer ",
	"json sidecar/replication/diskdir.", "json cachefs/diskdir.",
	"json sidecar/session/holder.answer ", "json sidecar/session/holder.response ",
	"json sidecar/session/holder.diskAnswer ", "json sidecar/session/holder.diskResponse ",
	"json telemetry/top.", "json cmd/internal/top.",
	"json tiering/bucket/relay.answer ", "json tiering/bucket/relay.response ",
)

// movedSince78c6fe2b is like moved, and applies to the lists of all releases. Each key of the node
// plugin's protocol now belongs to the type of its operation.
var movedSince78c6fe2b = strings.NewReplacer(
	"json internal/podsocket.", "json sidecar/podsocket.",
	"json cmd/internal/doctor.Finding ", "json internal/finding.Finding ",
	"http cluster/node/copies ", "http cluster/node/internal/controllerapi ",
	"json sidecar/authority.pluginRequest .address", "json sidecar/podsocket.Envelope .address",
	"json sidecar/authority.pluginRequest .bearer", "json sidecar/podsocket.scrapeRequest .bearer",
	"json sidecar/authority.pluginRequest .class", "json sidecar/podsocket.bucketRequest .class",
	"json sidecar/authority.pluginRequest .namespace", "json sidecar/podsocket.budgetRequest .namespace",
	"json sidecar/authority.pluginRequest .object", "json sidecar/podsocket.updateRequest .object",
	"json sidecar/authority.pluginRequest .op", "json sidecar/podsocket.Envelope .op",
	"json sidecar/authority.pluginRequest .outcome", "json sidecar/podsocket.restoredRequest .outcome",
	"json sidecar/authority.pluginRequest .report", "json sidecar/podsocket.reportRequest .report",
	"json sidecar/authority.pluginRequest .response", "json sidecar/podsocket.respondRequest .response",
	"json sidecar/authority.pluginRequest .source", "json sidecar/podsocket.sourceKeyRequest .source",
	"json sidecar/authority.pluginRequest .tenant", "json sidecar/podsocket.Envelope .tenant",
	"json sidecar/authority.pluginRequest .token", "json sidecar/podsocket.Envelope .token",
	"json sidecar/authority.pluginRequest .version", "json sidecar/podsocket.watchRequest .version",
	"json sidecar/authority.pluginRequest .volume", "json sidecar/podsocket.volumeRequest .volume",
	"json sidecar/authority.pluginResponse .allowed", "json sidecar/podsocket.allowedResponse .allowed",
	"json sidecar/authority.pluginResponse .bucket", "json sidecar/podsocket.bucketResponse .bucket",
	"json sidecar/authority.pluginResponse .budget", "json sidecar/podsocket.budgetResponse .budget",
	"json sidecar/authority.pluginResponse .claims", "json sidecar/podsocket.podResponse .claims",
	"json sidecar/authority.pluginResponse .keepFree", "json sidecar/podsocket.podResponse .keepFree",
	"json sidecar/authority.pluginResponse .key", "json sidecar/podsocket.keyResponse .key",
	"json sidecar/authority.pluginResponse .lacks", "json sidecar/podsocket.podResponse .lacks",
	"json sidecar/authority.pluginResponse .names", "json sidecar/podsocket.podResponse .names",
	"json sidecar/authority.pluginResponse .object", "json sidecar/podsocket.volumeResponse .object",
	"json sidecar/authority.pluginResponse .relay", "json sidecar/podsocket.relayResponse .relay",
	"json sidecar/authority.pluginResponse .view", "json sidecar/podsocket.viewResponse .view",
	"json sidecar/authority.pluginResponse .why", "json sidecar/podsocket.result .why",
	"json sidecar/authority.pluginResponse .workflow", "json sidecar/podsocket.podResponse .workflow",
	"json sidecar/authority.pluginResponse .wrong", "json sidecar/podsocket.result .wrong",
)

// threeCopies is the one meaning that is another on purpose: in node mode, a new volume that names no class
// (docs/decisions/0013).
func threeCopies(list string) (now string) {
	for line := range strings.Lines(list) {
		if strings.Contains(line, "(mode node)") && !strings.Contains(line, "/class default") {
			line = strings.Replace(line, "class=default,replicas=1", "class=replicated,replicas=3", 1)
		}
		now += line
	}
	return now
}

// imageTag matches the default sidecar image, whose tag is the version of each release.
var imageTag = regexp.MustCompile(`remora-storage/remora:[0-9.]+`)

// TestReleased: everything that a release offered is still there, with the same meaning.
func TestReleased(t *testing.T) {
	longtest.Skip(t)
	now, err := of("../..", true)
	require.NoError(t, err)
	first := []string{"annotation", "command", "environment", "exit", "flag", "http", "json", "metric", "object", "socket"}
	all := append(first, "class", "column", "go", "key", "reason", "flag kubectl-remora")
	for _, release := range []struct {
		commit string
		update func(string) string // applies the intended changes since
		kinds  []string
	}{
		{"422d8e9", func(list string) string { return threeCopies(moved.Replace(list)) }, first},
		{"05cf93a", moved.Replace, all},
		{"78c6fe2b", strings.Clone, all},
		{"4be76229", strings.Clone, all},
	} {
		t.Run(release.commit, func(t *testing.T) {
			b, err := os.ReadFile("released/" + release.commit + ".txt")
			require.NoError(t, err)
			b = imageTag.ReplaceAllLiteral(b, []byte(webhook.DefaultImage))
			released, err := parse(movedSince78c6fe2b.Replace(release.update(string(b))))
			require.NoError(t, err)
			for _, kind := range release.kinds {
				require.Contains(t, "\n"+string(b), "\n"+kind+" ", "the list lacks a whole kind of names")
			}
			for _, change := range released.broken(now) {
				t.Errorf("%s; keep the released name beside the new one", change)
			}
		})
	}
}

// TestSource lists a small module. It has each way in which the product spells a reason.
func TestSource(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, fstest.MapFS{
		"go.mod": {Data: []byte("module example")},
		"api/v1/a.go": {Data: []byte(`package v1
			const (
				Label = group + "/slot"
				group = "remora.dev"
				reasonUsed, reasonUnused = "Constant", "Unused"
			)
			type Event struct{ Reason string; count int }
			func (e *Event) Tell(warning bool, reason, message string) (err error) {
				e.Tell(true, "Argument", "NoReason")
				e.Reason = "Assigned"
				print(Event{Reason: "Keyed"}, Event{"Positional", 1}, Event{Reason: "lowercase"}, reasonUsed)
				return serve("POST /snapshots")
			}`)},
	}))
	s, err := read(dir)
	require.NoError(t, err)
	l := list{}
	s.reasons(l)
	s.exports(l)
	s.names(l)
	require.Equal(t, `go api/v1.Event = struct
go api/v1.Event.Reason = string
go api/v1.Event.Tell = func(bool, string, string) (error)
go api/v1.Label = const "remora.dev/slot"
http api/v1 POST /snapshots = answered
key remora.dev/slot = known
reason Argument = reported
reason Assigned = reported
reason Constant = reported
reason Keyed = reported
reason Positional = reported
`, l.String())
}

func TestCompatible(t *testing.T) {
	require.True(t, compatible("name=a,size=1", "name=a,mode=block,size=1"))
	require.False(t, compatible("name=a,size=1", "name=a,size=10"))
	require.False(t, compatible("name=a,size=1", "no sidecar"))
}

func TestBroken(t *testing.T) {
	released, err := parse("flag remora a --b = int, default 3\njson a .b = string, or missing\njson a .c = string\nmetric m = counter {volume}\n")
	require.NoError(t, err)
	for _, c := range []struct{ name, now, found string }{
		{"the same, and more", "flag remora a --b = int, default 3\njson a .b = string\njson a .c = string\njson a .d = string\nmetric m = counter {volume}", ""},
		{"a name", "flag remora a --bb = int, default 3\njson a .b = string\njson a .c = string\nmetric m = counter {volume}", "flag remora a --b is gone (it was int, default 3)"},
		{"a default", "flag remora a --b = int, default 4\njson a .b = string\njson a .c = string\nmetric m = counter {volume}", "flag remora a --b was int, default 3, and is int, default 4"},
		{"a key that was always there", "flag remora a --b = int, default 3\njson a .b = string\njson a .c = string, or missing\nmetric m = counter {volume}",
			"json a .c was string, and is string, or missing"},
		{"labels", "flag remora a --b = int, default 3\njson a .b = string\njson a .c = string\nmetric m = counter {}", "metric m was counter {volume}, and is counter {}"},
	} {
		now, err := parse(c.now)
		require.NoError(t, err, c.name)
		require.Equal(t, c.found, strings.Join(released.broken(now), "\n"), c.name)
	}
	_, err = parse("no line")
	require.ErrorContains(t, err, "NAME = MEANING")
}
