package dev

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/remora-storage/remora/sidecar/session/holder"
	"github.com/remora-storage/remora/sidecar/status"
)

// sidecarTimeout bounds each status request to a sidecar, so that `remora status` takes less than a
// second.
const sidecarTimeout = 600 * time.Millisecond

// serveControl serves the control API on DIR/control.sock until ctx is done. The routes and their
// responses are:
//
//	GET  /status              status.Report
//	POST /pods/{pod}/restart  empty, once the pod's volumes are served again
//	POST /pods/{pod}/upgrade  upgraded, once the new binary serves the pod (?binary=PATH)
//	POST /nodes/{node}/fail   Failure, once the node's pods run elsewhere (?replaceAfter=DURATION&keepDisk=BOOL)
//	POST /nodes/{node}/return empty, once the node's disks are back
//	POST /volumes/{volume}/accept-loss  Loss, once the volume's pod is restarted
//	POST /volumes/{volume}/replicas?n=N  Resized, once the Volume object is updated
//	POST, GET, DELETE /volumes/{volume}/snapshots  forwarded to /snapshots of the volume's sidecar
//	GET  /pods?namespace=NS   []group.Pod
//	GET  /bucket              BucketAccess
//
// An error response is a JSON object with the key "error".
func (s *supervisor) serveControl(ctx context.Context, work *sync.WaitGroup) error {
	l, err := holder.Listen(s.layout.control())
	if err != nil {
		return unusable(s.cfg.Dir, err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, r *http.Request) {
		respond(w, http.StatusOK, s.report(r.Context()))
	})
	mux.HandleFunc("POST /pods/{pod}/restart", func(w http.ResponseWriter, r *http.Request) {
		respondResult(w, struct{}{}, s.restart(r.Context(), r.PathValue("pod")))
	})
	mux.HandleFunc("POST /pods/{pod}/upgrade", func(w http.ResponseWriter, r *http.Request) {
		pause, err := s.upgrade(r.Context(), r.PathValue("pod"), r.URL.Query().Get("binary"))
		respondResult(w, upgraded{pause}, err)
	})
	mux.HandleFunc("POST /nodes/{node}/fail", func(w http.ResponseWriter, r *http.Request) {
		after, err := time.ParseDuration(r.URL.Query().Get("replaceAfter"))
		var f Failure
		if err == nil {
			f, err = s.failNode(r.Context(), r.PathValue("node"), after, r.URL.Query().Get("keepDisk") == "true")
		}
		respondResult(w, f, err)
	})
	mux.HandleFunc("POST /nodes/{node}/return", func(w http.ResponseWriter, r *http.Request) {
		respondResult(w, struct{}{}, s.returnNode(r.PathValue("node")))
	})
	mux.HandleFunc("POST /volumes/{volume}/replicas", func(w http.ResponseWriter, r *http.Request) {
		var resized Resized
		n, err := strconv.Atoi(r.URL.Query().Get("n"))
		if err == nil {
			resized, err = s.resize(r.Context(), r.PathValue("volume"), n)
		}
		respondResult(w, resized, err)
	})
	mux.HandleFunc("/volumes/{volume}/snapshots", func(w http.ResponseWriter, r *http.Request) {
		response, err := s.passSnapshots(r)
		respondResult(w, response, err)
	})
	mux.HandleFunc("GET /pods", func(w http.ResponseWriter, r *http.Request) {
		respond(w, http.StatusOK, s.groupPods(r.Context(), r.FormValue("namespace")))
	})
	mux.HandleFunc("GET /bucket", func(w http.ResponseWriter, _ *http.Request) {
		access, err := s.bucketAccess()
		respondResult(w, access, err)
	})
	mux.HandleFunc("POST /volumes/{volume}/accept-loss", func(w http.ResponseWriter, r *http.Request) {
		loss, err := s.acceptLoss(r.Context(), r.PathValue("volume"))
		respondResult(w, loss, err)
	})
	server := &http.Server{Handler: mux, BaseContext: func(net.Listener) context.Context { return ctx }, ReadHeaderTimeout: 10 * time.Second}
	work.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.cfg.Log.Error("the control socket failed", "err", err)
		}
	})
	work.Go(func() {
		<-ctx.Done()
		// Shutdown does not block for long, because the handlers return when ctx is done.
		_ = server.Shutdown(context.WithoutCancel(ctx))
	})
	return nil
}

func respondResult(w http.ResponseWriter, result any, err error) {
	switch {
	case err == nil:
		respond(w, http.StatusOK, result)
	case errors.Is(err, errUnknownPod), errors.Is(err, errUnknownNode), errors.Is(err, errUnknownVolume):
		respond(w, http.StatusNotFound, failure{err.Error()})
	default:
		respond(w, http.StatusInternalServerError, failure{err.Error()})
	}
}

type failure struct {
	Error string `json:"error"`
}

func respond(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // the client may have disconnected
}

// getFromSidecar sends a GET request to a pod's sidecar, with sidecarTimeout.
func (s *supervisor) getFromSidecar(ctx context.Context, pod, path string, to io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, sidecarTimeout)
	defer cancel()
	return call(ctx, s.layout.sidecar(pod), http.MethodGet, path, to)
}

// errNoRoute means that the server does not know the path of a request.
var errNoRoute = errors.New("404 Not Found")

// call sends one HTTP request over a Unix socket and copies the response body to the writer to.
func call(ctx context.Context, socket, method, path string, to io.Writer) error {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return holder.Dial(ctx, socket) }
	client := &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	r, err := http.NewRequestWithContext(ctx, method, "http://remora"+path, nil)
	if err != nil {
		return err
	}
	a, err := client.Do(r)
	if err != nil {
		return err
	}
	defer a.Body.Close()
	if a.StatusCode == http.StatusOK {
		_, err = io.Copy(to, a.Body)
		return err
	}
	var f failure
	if json.NewDecoder(a.Body).Decode(&f) != nil || f.Error == "" {
		if a.StatusCode == http.StatusNotFound {
			return errNoRoute
		}
		f.Error = a.Status
	}
	return errors.New(f.Error)
}

// Status returns the status of all pods from the supervisor of dir. It takes less than a second,
// even while sidecars are down.
func Status(ctx context.Context, dir string) (status.Report, error) {
	var report status.Report
	var b bytes.Buffer
	if err := callSupervisor(ctx, dir, http.MethodGet, "/status", &b); err != nil {
		return report, err
	}
	if err := json.Unmarshal(b.Bytes(), &report); err != nil {
		return report, fmt.Errorf("decode the response from remora dev: %w", err)
	}
	return report, nil
}

// RestartPod deletes and recreates the pod with the given title, and waits until its volumes are
// served again.
func RestartPod(ctx context.Context, dir, pod string) error {
	if pod == "" || strings.Contains(pod, "/") {
		return badPodName(pod)
	}
	return callSupervisor(ctx, dir, http.MethodPost, "/pods/"+pod+"/restart", io.Discard)
}

// Upgrade switches a pod's sidecar to another binary and reports how long I/O paused. If pod is
// empty, it upgrades all pods one at a time. If binary is empty, it uses the file that is now at
// the path of the supervisor's binary.
func Upgrade(ctx context.Context, dir, pod, binary string, report func(pod string, pause time.Duration)) error {
	pods := []string{pod}
	if pod == "" {
		st, err := Status(ctx, dir)
		if err != nil {
			return err
		}
		pods = nil
		for _, p := range st.Pods {
			pods = append(pods, p.Name)
		}
	}
	for _, pod := range pods {
		if strings.Contains(pod, "/") {
			return badPodName(pod)
		}
		var b bytes.Buffer
		var u upgraded
		if err := callSupervisor(ctx, dir, http.MethodPost, "/pods/"+pod+"/upgrade?"+url.Values{"binary": {binary}}.Encode(), &b); err != nil {
			return err
		}
		if err := json.Unmarshal(b.Bytes(), &u); err != nil {
			return fmt.Errorf("decode the response from remora dev: %w", err)
		}
		report(pod, u.Pause)
	}
	return nil
}

// FailNode simulates the loss of a node: all its processes are killed, and its pods restart on an
// empty node. The node's replicas are replaced after replaceAfter. Its disks are deleted, unless
// keepDisk keeps them for ReturnNode. FailNode returns when each pod is ready or cannot become
// ready.
func FailNode(ctx context.Context, dir, node string, replaceAfter time.Duration, keepDisk bool) (Failure, error) {
	var f Failure
	q := url.Values{"replaceAfter": {replaceAfter.String()}, "keepDisk": {fmt.Sprint(keepDisk)}}
	err := callFor(ctx, dir, "/nodes/"+url.PathEscape(node)+"/fail?"+q.Encode(), &f)
	return f, err
}

// ReturnNode brings back a node that failed and whose disks were kept.
func ReturnNode(ctx context.Context, dir, node string) error {
	return callFor(ctx, dir, "/nodes/"+url.PathEscape(node)+"/return", &struct{}{})
}

// AcceptLoss recovers a volume that has lost the majority of its disks from one surviving replica.
func AcceptLoss(ctx context.Context, dir, volume string) (Loss, error) {
	var l Loss
	err := callFor(ctx, dir, "/volumes/"+url.PathEscape(volume)+"/accept-loss", &l)
	return l, err
}

// Replicas changes the number of replicas of a volume. It returns once the Volume object is
// updated; Status shows the progress.
func Replicas(ctx context.Context, dir, volume string, n int) (Resized, error) {
	var r Resized
	err := callFor(ctx, dir, "/volumes/"+url.PathEscape(volume)+"/replicas?n="+strconv.Itoa(n), &r)
	return r, err
}

// callFor sends a POST request to the supervisor and decodes the JSON response into result.
func callFor(ctx context.Context, dir, path string, result any) error {
	var b bytes.Buffer
	if err := callSupervisor(ctx, dir, http.MethodPost, path, &b); err != nil {
		return err
	}
	if err := json.Unmarshal(b.Bytes(), result); err != nil {
		return fmt.Errorf("decode the response from remora dev: %w", err)
	}
	return nil
}

func badPodName(pod string) error {
	return fmt.Errorf("pod %q: must be a name as `remora status` prints it, for example db-0", pod)
}

func callSupervisor(ctx context.Context, dir, method, path string, to io.Writer) error {
	err := call(ctx, layout(dir).control(), method, path, to)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("no remora dev is running on %s; start it with: remora dev --dir %s", dir, dir)
	}
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("the remora dev on %s belongs to root; run this command as root: %w", dir, err)
	}
	return err
}
