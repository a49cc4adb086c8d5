package probe

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// repeat times an operation up to count times, and at least three times, within about a time limit.
func repeat(count int, limit time.Duration, operation func() error) (Latency, error) {
	var took []time.Duration
	for end := time.Now().Add(limit); len(took) < 3 || len(took) < count && time.Now().Before(end); {
		began := time.Now()
		if err := operation(); err != nil {
			return Latency{}, err
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return Latency{Median: took[len(took)/2], Max: took[len(took)-1]}, nil
}

// Run serves requests about dir, and the link tests of other probes, until ctx is canceled. Link
// tests use the keepers' port, so that they meet the same firewall rules as replication.
func Run(ctx context.Context, dir string) error {
	peers, err := net.Listen("tcp", ":"+strconv.Itoa(v1alpha1.PeerPort))
	if err != nil {
		return err
	}
	server := &http.Server{Addr: "127.0.0.1:" + strconv.Itoa(ControlPort), Handler: handler(dir), ReadHeaderTimeout: 10 * time.Second}
	all, running := errgroup.WithContext(ctx)
	all.Go(func() error { return echo(running, peers) })
	all.Go(server.ListenAndServe)
	<-running.Done()
	_ = server.Close()
	if err := all.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

func handler(dir string) http.Handler {
	mux := http.NewServeMux()
	handle(mux, MeasureSync, func(*http.Request) (Latency, error) { return measureSync(dir) })
	handle(mux, WriteContent, func(*http.Request) (Content, error) { return writeContent(dir) })
	handle(mux, VerifyContent, func(*http.Request) (Content, error) { return verifyContent(dir) })
	handle(mux, RestartSidecar, func(q *http.Request) (Restart, error) { return restartSidecar(q.Context(), dir) })
	handle(mux, MeasureLinks, func(q *http.Request) ([]Link, error) {
		return measureLinks(q.Context(), q.URL.Query()["to"], v1alpha1.PeerPort), nil
	})
	return mux
}

func handle[T any](mux *http.ServeMux, r Request, serve func(*http.Request) (T, error)) {
	mux.HandleFunc("POST "+string(r), func(w http.ResponseWriter, q *http.Request) {
		result, err := serve(q)
		if err != nil {
			w.WriteHeader(http.StatusInternalServerError)
			fmt.Fprint(w, err)
			return
		}
		_ = json.NewEncoder(w).Encode(result) // fails only if the client has disconnected
	})
}
