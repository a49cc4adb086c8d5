// Package ui serves a read-only web UI for a cluster, or the volumes of one namespace. The page is plain HTML
// without scripts or external resources. Sidecars are queried only when the page is requested.
package ui

import (
	"bytes"
	"cmp"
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

	"k8s.io/apimachinery/pkg/util/validation"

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
	// Cluster, if set, replaces Sidecars and Namespace. Each namespace then has its page below the first one.
	Cluster   Cluster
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
	cluster   clusterCache
	samplers  sync.Map // namespace to *sampler
}

//go:embed page.html cluster.html page.css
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
	s.URL = "http://" + l.Addr().String() + s.path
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
	Home, Namespace, Jaeger string
	Name                    string // the requested volume; empty for the overview
	Paused                  bool
	Problem                 error
	Overview                sample
	Detail                  *detail
	Standbys                []Standby
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	secret, namespace, nested := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	switch {
	case subtle.ConstantTimeCompare([]byte("/"+secret), []byte(s.path)) != 1,
		nested && (s.cfg.Cluster == nil || len(validation.IsDNS1123Label(namespace)) > 0):
		http.Error(w, "Open the full URL that remora printed. The URL changes at every start.", http.StatusNotFound)
	case s.cfg.Cluster == nil || nested:
		v := view{Home: s.path, Namespace: cmp.Or(namespace, s.cfg.Namespace), Jaeger: s.cfg.Jaeger, Name: r.FormValue("volume"),
			Paused: r.URL.Query().Has("paused")}
		code := s.fill(r.Context(), &v)
		s.render(w, code, "page.html", v)
	default:
		s.serveCluster(w, r)
	}
}

// fill adds the data of a namespace to a view, and returns the HTTP status.
func (s *Server) fill(ctx context.Context, v *view) int {
	var from *sampler
	if from, v.Problem = s.samplerOf(v.Namespace); v.Problem != nil {
		return http.StatusBadGateway
	}
	if source, ok := from.sidecars.(Standbys); ok && v.Name == "" {
		v.Standbys, _ = source.Standbys(ctx) // the user may lack the permission to list Volumes
	}
	if v.Overview, v.Problem = from.sample(ctx); v.Problem != nil {
		return http.StatusBadGateway
	} else if v.Name != "" {
		if v.Detail, v.Problem = from.detail(ctx, v.Overview, v.Name); v.Problem != nil {
			return http.StatusNotFound
		}
	}
	return http.StatusOK
}

func (s *Server) samplerOf(namespace string) (_ *sampler, err error) {
	known, found := s.samplers.Load(namespace)
	if !found {
		sidecars := s.cfg.Sidecars
		if s.cfg.Cluster != nil {
			if sidecars, err = s.cfg.Cluster.Sidecars(namespace); err != nil {
				return nil, err
			}
		}
		known, _ = s.samplers.LoadOrStore(namespace, &sampler{namespace: namespace, sidecars: sidecars, top: top.Top{Sidecars: sidecars}})
	}
	return known.(*sampler), nil
}

func (s *Server) render(w http.ResponseWriter, code int, page string, data any) {
	var b bytes.Buffer
	if err := s.templates.ExecuteTemplate(&b, page, data); err != nil {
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
