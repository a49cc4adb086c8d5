// Package scrapeauth serves metrics that name tenants only to authorized clients. A request without a
// bearer token still succeeds, but gets only the series that have no tenant label.
package scrapeauth

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
	"golang.org/x/time/rate"
)

// Config configures a handler.
type Config struct {
	// Gatherer returns the metrics for a request. Unless withTenants is true, it may leave out those
	// that the handler would remove.
	Gatherer func(r *http.Request, withTenants bool) prometheus.Gatherer
	// Review reports whether a token may read all metrics. If it is nil, every client may.
	Review func(ctx context.Context, token string) (bool, error)
	// OnlyTenants means that all series are those of tenants, so that a request without a token is refused.
	OnlyTenants bool
	Logger      *slog.Logger
}

const (
	// A token is reviewed again after reviewAfter. If that review cannot be done, the token stays
	// valid until trustFor, so that metrics are available while the API server is not.
	reviewAfter = time.Minute
	trustFor    = time.Hour
	// reviewsPerSecond keeps clients with invented tokens from overloading the API server.
	reviewsPerSecond = 2
	reviewTimeout    = 3 * time.Second
)

type handler struct {
	Config
	reviews *rate.Limiter
	warning rate.Sometimes

	mu      sync.Mutex
	allowed map[[sha256.Size]byte]time.Time // when each token was last reviewed
}

// Handler returns the handler of /metrics.
func Handler(cfg Config) http.Handler {
	return &handler{Config: cfg, reviews: rate.NewLimiter(reviewsPerSecond, 10), warning: rate.Sometimes{Interval: time.Hour},
		allowed: map[[sha256.Size]byte]time.Time{}}
}

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	token, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if h.Review != nil && !hasToken && h.OnlyTenants {
		http.Error(w, "these metrics need a bearer token; see docs/reference/metrics.md", http.StatusUnauthorized)
		return
	} else if h.Review != nil && hasToken {
		if status, why := h.authorize(r.Context(), token); status != http.StatusOK {
			http.Error(w, why, status)
			return
		}
	}
	withTenants := h.Review == nil || hasToken
	gatherer := h.Gatherer(r, withTenants)
	if !withTenants {
		gatherer = withoutTenants(gatherer)
		h.warning.Do(func() {
			h.Logger.Warn("a scrape without a bearer token gets no metrics of tenants; see docs/reference/metrics.md", "client", r.RemoteAddr)
		})
	}
	promhttp.HandlerFor(gatherer, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError,
		EnableOpenMetrics: r.URL.Query().Get("exemplars") == "true"}).ServeHTTP(w, r)
}

func (h *handler) authorize(ctx context.Context, token string) (status int, why string) {
	id := sha256.Sum256([]byte(token))
	h.mu.Lock()
	maps.DeleteFunc(h.allowed, func(_ [sha256.Size]byte, at time.Time) bool { return time.Since(at) > trustFor })
	reviewed, known := h.allowed[id]
	h.mu.Unlock()
	if known && time.Since(reviewed) < reviewAfter {
		return http.StatusOK, ""
	}
	if !known && !h.reviews.Allow() {
		return http.StatusTooManyRequests, "too many unknown tokens; retry later"
	}
	ctx, cancel := context.WithTimeout(ctx, reviewTimeout)
	defer cancel()
	allowed, err := h.Review(ctx, token)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case err != nil && !known:
		return http.StatusServiceUnavailable, "cannot review the token: " + err.Error()
	case err != nil:
	case allowed:
		h.allowed[id] = time.Now()
	default:
		delete(h.allowed, id)
		return http.StatusForbidden, "the token is invalid, or may not get the non-resource URL /metrics; " +
			"fix: bind the ClusterRole remora-metrics to its service account"
	}
	return http.StatusOK, ""
}

func withoutTenants(g prometheus.Gatherer) prometheus.Gatherer {
	namesTenant := func(m *dto.Metric) bool {
		return slices.ContainsFunc(m.Label, func(l *dto.LabelPair) bool { return l.GetName() == "tenant" })
	}
	return prometheus.GathererFunc(func() ([]*dto.MetricFamily, error) {
		families, err := g.Gather()
		return slices.DeleteFunc(families, func(f *dto.MetricFamily) bool {
			f.Metric = slices.DeleteFunc(f.Metric, namesTenant)
			return len(f.Metric) == 0
		}), err
	})
}
