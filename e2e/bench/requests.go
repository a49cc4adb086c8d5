package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// requests maps each FUSE operation to the number of requests that the sidecars have counted since
// they started.
type requests map[string]float64

// readRequests returns the request counts of a side, or nil if the side has no metrics. The kernel
// may send RELEASE and FORGET after a system call has returned, so readRequests polls until the
// counts stop changing.
func (b *bench) readRequests(ctx context.Context, s side) (requests, error) {
	if s.metrics == nil {
		return nil, nil
	}
	var last requests
	for deadline := time.Now().Add(10 * time.Second); ; {
		now, err := s.metrics(ctx)
		if err != nil {
			return nil, err
		}
		if last != nil && maps.Equal(last, now) {
			return now, nil
		}
		if time.Now().After(deadline) {
			return nil, errors.New("FUSE request counters are still changing after 10s; another process is using the volume")
		}
		last = now
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// RequestRow is the average number of FUSE requests that one application operation causes, in total
// and by FUSE operation.
type RequestRow struct {
	Operation string             `json:"operation"`
	Requests  float64            `json:"requests"`
	ByOp      map[string]float64 `json:"byOp"`
}

// countRequests calls do and records the FUSE requests that it causes under title. It records
// nothing if the side has no metrics or if title is empty or already recorded.
func (b *bench) countRequests(ctx context.Context, s side, title string, do func() (operations float64, err error)) error {
	before, err := b.readRequests(ctx, s)
	if err != nil {
		return err
	}
	operations, err := do()
	known := slices.ContainsFunc(b.requests, func(r RequestRow) bool { return r.Operation == title })
	if err != nil || before == nil || title == "" || known {
		return err
	}
	after, err := b.readRequests(ctx, s)
	if err != nil {
		return err
	}
	b.requests = append(b.requests, after.row(before, title, operations))
	return nil
}

// row returns the requests since before, divided by the number of application operations.
func (r requests) row(before requests, title string, operations float64) RequestRow {
	row := RequestRow{Operation: title, ByOp: map[string]float64{}}
	for op, n := range r {
		if n > before[op] {
			row.ByOp[op] = (n - before[op]) / operations
			row.Requests += row.ByOp[op]
		}
	}
	return row
}

// breakdown formats ByOp as one line, most frequent first. It omits requests that occur less than
// once per 200 operations.
func (r RequestRow) breakdown() string {
	ops := slices.SortedFunc(maps.Keys(r.ByOp), func(a, b string) int {
		return cmp.Or(cmp.Compare(r.ByOp[b], r.ByOp[a]), cmp.Compare(a, b))
	})
	var words []string
	for _, op := range ops {
		if r.ByOp[op] >= 0.005 {
			words = append(words, fmt.Sprintf("%s %.2f", op, r.ByOp[op]))
		}
	}
	return strings.Join(words, ", ")
}

// requestCount is the prefix of the metric series that count FUSE requests: the count of the
// sidecar's request duration histogram.
const requestCount = "remora_fuse_request_duration_seconds_count{"

// requests returns the sum of the request counts in the /metrics of all sidecars.
func (r *rig) requests(ctx context.Context) (requests, error) {
	st, err := r.status(ctx)
	if err != nil {
		return nil, err
	}
	sum := requests{}
	for _, pod := range st.Pods {
		if pod.PID == nil {
			continue
		}
		text, err := r.get(ctx, pod.Name, "/metrics")
		if err != nil {
			return nil, fmt.Errorf("metrics of pod %s: %w", pod.Name, err)
		}
		if err := sum.add(text); err != nil {
			return nil, fmt.Errorf("metrics of pod %s: %w", pod.Name, err)
		}
	}
	if len(sum) == 0 {
		return nil, errors.New("no sidecar reports FUSE request metrics")
	}
	return sum, nil
}

// add adds the request counts from metrics in the Prometheus text format.
func (r requests) add(text string) error {
	lines := bufio.NewScanner(strings.NewReader(text))
	for lines.Scan() {
		rest, ok := strings.CutPrefix(lines.Text(), requestCount)
		if !ok {
			continue
		}
		labels, value, ok := strings.Cut(rest, "} ")
		_, op, found := strings.Cut(labels, `op="`)
		op, _, closed := strings.Cut(op, `"`)
		n, err := strconv.ParseFloat(value, 64)
		if !ok || !found || !closed || err != nil {
			return fmt.Errorf("cannot parse line %q", lines.Text())
		}
		r[op] += n
	}
	return lines.Err()
}

// get sends an HTTP GET request to a sidecar's Unix socket and returns the response body. It dials
// through a descriptor of the socket's directory, because a socket path is limited to 108 bytes.
func (r *rig) get(ctx context.Context, pod, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	dir, err := os.Open(filepath.Join(r.dir, "run", pod))
	if err != nil {
		return "", err
	}
	defer func() { _ = dir.Close() }()
	socket := fmt.Sprintf("/proc/self/fd/%d/sidecar.sock", dir.Fd())
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://sidecar"+path, nil)
	if err != nil {
		return "", err
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = errors.New(response.Status)
	}
	return string(text), err
}
