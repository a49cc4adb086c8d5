//go:build kube

package kube

import (
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// hideFirstPack puts a proxy in front of the bucket. While the returned flag is set, the proxy
// reports the first pack of every volume as missing.
func (b *backup) hideFirstPack(t *testing.T) *atomic.Bool {
	behind, err := url.Parse(strings.TrimSuffix(b.url, "/volumes"))
	require.NoError(t, err)
	l, err := net.Listen("tcp", net.JoinHostPort(behind.Hostname(), "0"))
	require.NoError(t, err)
	hidden, proxy := new(atomic.Bool), httputil.NewSingleHostReverseProxy(behind)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hidden.Load() && strings.HasSuffix(r.URL.Path, "/pack/1-0") {
			w.WriteHeader(http.StatusNotFound)
			_, _ = w.Write([]byte("<Error><Code>NoSuchKey</Code></Error>"))
		} else {
			proxy.ServeHTTP(w, r)
		}
	})}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	b.url = "http://" + l.Addr().String() + "/volumes"
	return hidden
}

// TestRestoreWithLostPack follows the advice of each event: a failed restore keeps its pod from
// starting empty, until the loss is accepted or the Volume is deleted.
func TestRestoreWithLostPack(t *testing.T) {
	parallel(t)
	b, s := newBackup(t), newSpace(t)
	hidden := b.hideFirstPack(t)
	s.backedClass(b, "restore: full,")
	apply := func(name, annotations string) {
		s.until("the webhook to accept the class", func() bool {
			return s.tryApply(`{apiVersion: v1, kind: Pod, metadata: {name: `+name+`, annotations: {`+annotations+`
				remora.dev/volumes: data, data.remora.dev/size: 1Gi, data.remora.dev/class: `+s.name+`},
				labels: {app: `+name+`}}, spec: {terminationGracePeriodSeconds: 2, `+podSecurity+`, containers: [{name: app,
				image: `+toolsImage+`, command: [sleep, 1h], `+restricted+`, volumeMounts: [{name: data, mountPath: /data}]}]}}`) == nil
		})
	}
	apply("db", "")
	s.ready("db")
	s.inPod("db", "head -c 20000000 /dev/urandom >/data/large; seq 5000 >/data/small")
	s.mustRemora("snapshot", "create", "monday", "-l", "app=db")
	hidden.Store(true)
	const from = "data.remora.dev/from: data-db@monday,"
	for _, name := range []string{"lossy", "empty"} {
		apply(name, from)
	}
	for _, name := range []string{"lossy", "empty"} {
		s.waitForEvent("RestoreFailed", "Volume data-"+name+": ")
	}
	s.waitForEvent("RestoreFailed", `affected: "/large" bytes 0-`)
	s.kubectl("delete", "pod", "lossy", "empty")

	apply("lossy", from+` data.remora.dev/accept-data-loss: "true",`)
	apply("empty", "")
	s.waitForEvent("RestoreFailed", "delete the workload and the Volume data-empty")
	s.kubectl("delete", "pod", "empty")
	s.kubectl("delete", "volumes.remora.dev", "data-empty")
	apply("empty", "")

	s.waitForEvent("RestoredWithDataLoss", `"/large" bytes 0-`)
	s.ready("lossy")
	require.Equal(t, "REMORA-DATA-LOSS.txt\nlarge.remora-damaged\nsmall\n",
		s.inPod("lossy", "seq 5000 | cmp - /data/small; LC_ALL=C ls /data"))
	s.ready("empty")
	require.Empty(t, s.inPod("empty", "ls /data"))
}
