package ui

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/cmd/internal/overview"
)

// Cluster gives a Server all namespaces. Both methods may be called concurrently.
type Cluster interface {
	Overview(ctx context.Context) (overview.Cluster, error)
	Sidecars(namespace string) (Sidecars, error)
}

const (
	overviewLifetime = 5 * time.Second
	rowsShown        = 500
)

// clusterCache keeps the last overview, so that searching and sorting do not read the cluster again.
type clusterCache struct {
	mu     sync.Mutex // held while the cluster is read
	only   string
	tables []overview.Table
	readAt time.Time
}

func (c *clusterCache) get(ctx context.Context, from Cluster) (_ []overview.Table, only string, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.readAt) > overviewLifetime {
		all, err := from.Overview(ctx)
		if err != nil {
			return nil, "", err
		}
		c.tables, c.only, c.readAt = all.Tables(), all.Only, time.Now()
	}
	return c.tables, c.only, nil
}

// clusterView is the data for cluster.html.
type clusterView struct {
	Home, Only, Search, Sort string
	Problem                  error
	Tables                   []overview.Table
	Table                    overview.Table // the selected rows of the requested one
	Omitted                  int
}

func (s *Server) serveCluster(w http.ResponseWriter, r *http.Request) {
	v := clusterView{Home: s.path, Search: r.FormValue("q"), Sort: r.FormValue("sort")}
	if v.Tables, v.Only, v.Problem = s.cluster.get(r.Context(), s.cfg.Cluster); v.Problem != nil {
		s.render(w, http.StatusBadGateway, "cluster.html", v)
		return
	}
	name := cmp.Or(r.FormValue("view"), v.Tables[0].Name)
	i := slices.IndexFunc(v.Tables, func(t overview.Table) bool { return t.Name == name })
	v.Table = v.Tables[max(i, 0)].Select(v.Search, v.Sort)
	v.Omitted = max(len(v.Table.Rows)-rowsShown, 0)
	v.Table.Rows = v.Table.Rows[:len(v.Table.Rows)-v.Omitted]
	s.render(w, http.StatusOK, "cluster.html", v)
}
