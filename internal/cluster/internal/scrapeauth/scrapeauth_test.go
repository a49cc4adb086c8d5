package scrapeauth

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

func TestOnlyAuthorizedClientsSeeTenants(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		byTenant := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "by_tenant"}, []string{"tenant"})
		registry.MustRegister(byTenant, prometheus.NewGauge(prometheus.GaugeOpts{Name: "own"}))
		byTenant.WithLabelValues("shop").Set(1)
		var outage error
		valid, reviews := "good", 0
		h := Handler(Config{Logger: slog.New(slog.DiscardHandler),
			Gatherer: func(*http.Request, bool) prometheus.Gatherer { return registry },
			Review:   func(_ context.Context, token string) (bool, error) { reviews++; return token == valid, outage }})
		scrape := func(token string) string {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/metrics", nil)
			if token != "" {
				r.Header.Set("Authorization", "Bearer "+token)
			}
			h.ServeHTTP(w, r)
			result := strconv.Itoa(w.Code)
			for _, word := range []string{"own 0", "shop"} {
				if strings.Contains(w.Body.String(), word) {
					result += ", " + word
				}
			}
			return result
		}
		require.Equal(t, "200, own 0", scrape(""))
		require.Equal(t, "403", scrape("bad"))
		require.Equal(t, "200, own 0, shop", scrape("good"))
		for n := range 1000 {
			require.NotContains(t, scrape(strconv.Itoa(n)), "200")
		}
		require.Equal(t, 10, reviews)
		require.Equal(t, "200, own 0, shop", scrape("good"), "a flood does not lock out a known client")

		outage = errors.New("connection refused")
		time.Sleep(2 * reviewAfter)
		require.Equal(t, "200, own 0, shop", scrape("good"))
		require.Equal(t, "503", scrape("new"))
		outage, valid = nil, "other"
		require.Equal(t, "403", scrape("good"), "the permission was revoked")
	})
}
