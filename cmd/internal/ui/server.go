// Package ui serves a read-only web UI for the volumes of one namespace. The page is plain HTML
// without scripts or external resources. Sidecars are queried only when the page is requested.
package ui

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"embed"
	"encoding/json"
	"fmt"
	"html/template"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/remora-storage/remora/cmd/internal/top"
	"github.com/remora-storage/remora/internal/plain"
	"github.com/remora-storage/remora/sidecar/status"
)

// Sidecars is a client for the sidecars of one namespace.
type Sidecars interface {
	top.Sidecars
	// Status returns the status of the pods, and of any keepers that the client can reach.
	Status(ctx context.Context) (status.Report, error)
}

// Standbys is an optional interface of Sidecars, for the claims that exist in several clusters.
type Standbys interface {
	Standbys(ctx context.Context) ([]Standby, error)
}

// Standby is one row of the standby panel, formatted for display.
type Standby struct{ Claim, Role, ActiveSite, Until, Lag, LocalCopy, Message string }

// Config configures a Server.
type Config struct {
	Sidecars  Sidecars
	Namespace string // shown in the page heading
	Listen    string // HOST:PORT
	Jaeger    string // URL of the Jaeger UI; empty disables trace links
}

// Server serves the web UI.
type Server struct {
	// URL is the address of the page. Its path is a random secret, because every user of the
	// machine, and any website that they visit, can reach a local port.
	URL string

	cfg       Config
	path      string
	templates *template.Template
	http      *http.Server
	serving   sync.WaitGroup

	mu        sync.Mutex // guards the fields below; held while sidecars are queried
	top       top.Top
	last      overview
	sampledAt time.Time
}

//go:embed page.html page.css
var files embed.FS

// Open starts serving the web UI in the background until Close is called.
func Open(cfg Config) (*Server, error) {
	if u, err := url.Parse(cfg.Jaeger); cfg.Jaeger != "" &&
		(err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		return nil, fmt.Errorf("--jaeger %q is not an HTTP(S) URL; use for example http://localhost:16686", cfg.Jaeger)
	}
	cfg.Jaeger = strings.TrimSuffix(cfg.Jaeger, "/")
	templates, err := template.New("page.html").Funcs(functions()).ParseFS(files, "*")
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("serve the web UI: %w; use a free HOST:PORT, or 127.0.0.1:0 for any free port", err)
	}
	s := &Server{cfg: cfg, path: "/" + strings.ToLower(rand.Text()), templates: templates}
	s.URL, s.top.Sidecars = "http://"+l.Addr().String()+s.path, cfg.Sidecars
	s.http = &http.Server{Handler: http.HandlerFunc(s.serve), ReadHeaderTimeout: 10 * time.Second}
	// Serve always returns an error, normally because of Close.
	s.serving.Go(func() { _ = s.http.Serve(l) })
	return s, nil
}

// Close stops the server and closes all connections.
func (s *Server) Close() error {
	defer s.serving.Wait()
	return s.http.Close()
}

// view is the data for page.html: either the overview or one volume.
type view struct {
	Namespace, Jaeger string
	Name              string // the requested volume; empty for the overview
	Paused            bool
	Problem           error
	Overview          overview
	Detail            *detail
	Standbys          []Standby
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if subtle.ConstantTimeCompare([]byte(r.URL.Path), []byte(s.path)) != 1 {
		http.Error(w, "Open the full URL that remora printed. The URL changes at every start.", http.StatusNotFound)
		return
	}
	v := view{Namespace: s.cfg.Namespace, Jaeger: s.cfg.Jaeger, Name: r.FormValue("volume")}
	v.Paused = r.URL.Query().Has("paused")
	code := http.StatusOK
	if v.Overview, v.Problem = s.sample(r.Context()); v.Problem != nil {
		code = http.StatusBadGateway
	} else if v.Name != "" {
		if v.Detail, v.Problem = s.detail(r.Context(), v.Overview, v.Name); v.Problem != nil {
			code = http.StatusNotFound
		}
	}
	if source, ok := s.cfg.Sidecars.(Standbys); ok && v.Name == "" {
		v.Standbys, _ = source.Standbys(r.Context()) // the user may lack the permission to list Volumes
	}
	var b bytes.Buffer
	if err := s.templates.Execute(&b, v); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
	w.Header().Set("Referrer-Policy", "no-referrer")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_, _ = b.WriteTo(plain.NewWriter(w)) // a write fails only if the client has disconnected
}

// SearchURL returns the URL of a Jaeger search for the fsyncs of a volume, or of all volumes if
// volume is empty.
func SearchURL(jaeger, volume string) string {
	query := url.Values{"service": {"remora-sidecar"}, "operation": {"fuse.fsync"}, "limit": {"200"}}
	if volume != "" {
		// Marshaling a map of strings cannot fail.
		tags, _ := json.Marshal(map[string]string{"remora.volume": volume})
		query.Set("tags", string(tags))
	}
	return strings.TrimSuffix(jaeger, "/") + "/search?" + query.Encode()
}
