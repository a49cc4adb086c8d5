//go:build realwork

package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// wikiVersion prepares $SOURCE as version $V of DokuWiki. The version is in its configuration, its template and
// the name of a static file. The opcode cache compares whole seconds, so each version has other times.
const wikiVersion = `(cd "$SOURCE"; rm -f *.version; touch $V.version
	echo "<?php \$conf['savedir'] = '../data'; \$conf['updatecheck'] = 0; \$conf['title'] = 'title-version-$V';" >conf/local.php
	echo "header-version-$V" >lib/tpl/dokuwiki/header.html
	touch -d @$((1700000000 + V)) conf/local.php lib/tpl/dokuwiki/header.html)
	`

// TestDeployments has three pods serve DokuWiki from a shared volume, while a fourth replaces it. No request that
// starts after a deployment may see an earlier version.
func TestDeployments(t *testing.T) {
	needRoot(t)
	manifest := strings.Replace(sharedClaim("{replicas: 3}"), "replicas: 3\n  template", "replicas: 4\n  template", 1)
	i, source := start(t, filepath.Join(tempDir(t), "dev"), manifest), t.TempDir()
	i.inSync("db-0")
	i.inSharedPod(3, `cp -r /var/lib/dokuwiki/data .; cd `+source+`; cp -rL /usr/share/dokuwiki/* .; cp -rL /etc/dokuwiki conf
		rm inc/preload.php; find . -path '*/lang/*' -type d ! -name en -prune -exec rm -r {} +`).run(5 * time.Minute)
	var servers []string
	for n := range 3 {
		servers = append(servers, i.serveWiki(n))
	}
	for _, method := range []struct{ name, prepare, deploy string }{
		{"rename", `cp -a "$SOURCE" next`, `if [ -e rename ]; then mv rename previous-$V; fi; mv next rename`},
		{"symlink", `cp -a "$SOURCE" release-$V; ln -s release-$V next`, `mv -T next symlink`},
		{"rsync", ``, `rsync -a --delete "$SOURCE/" rsync/`},
	} {
		t.Run(method.name, func(t *testing.T) {
			i, site := i.within(t), &wikiSite{t: t, path: "/" + method.name}
			defer site.stop()
			for version := range int64(4) {
				env := fmt.Sprintf("SOURCE=%s V=%d; ", source, version)
				i.inSharedPod(3, env+wikiVersion+method.prepare).run(10 * time.Minute)
				site.steps.Add(1)
				i.inSharedPod(3, env+method.deploy).run(10 * time.Minute)
				site.steps.Add(1)
				for _, server := range servers {
					if site.request(server); version == 0 {
						site.load(server)
					}
				}
				time.Sleep(2 * time.Second) // the pods cache this version
			}
			t.Log(site.checked.Load(), "requests were checked")
		})
	}
	require.Greater(t, i.sharedMetric(0, "cache_hits_total"), i.sharedMetric(0, "requests_total"))
}

// serveWiki starts a web server on a pod's mount, and returns its URL. PHP's own caches check their files at
// each request.
func (i *instance) serveWiki(pod int) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(i.t, err)
	require.NoError(i.t, l.Close())
	i.inSharedPod(pod, "exec php -q -d realpath_cache_size=0 -d opcache.revalidate_freq=0 -d opcache.revalidate_path=1 "+
		"-d session.save_path="+i.t.TempDir()+" -S "+l.Addr().String()+" 2>&1").start().awaitLog("started")
	return "http://" + l.Addr().String()
}

// wikiSite checks the responses for one copy of DokuWiki.
type wikiSite struct {
	t       *testing.T
	path    string
	steps   atomic.Int64 // the beginnings and ends of deployments so far
	checked atomic.Int64
	stopped atomic.Bool
	loads   sync.WaitGroup
}

func (w *wikiSite) load(server string) {
	w.loads.Go(func() {
		for !w.stopped.Load() && !w.t.Failed() {
			w.request(server)
			time.Sleep(50 * time.Millisecond)
		}
	})
}

func (w *wikiSite) stop() {
	w.stopped.Store(true)
	w.loads.Wait()
}

var wikiMarker = regexp.MustCompile(`(?:title|header)-version-(\d+)`)

// request gets a page and two static files. Only a request that overlaps a deployment may fail.
func (w *wikiSite) request(server string) {
	steps := w.steps.Load()
	deployed := steps/2 - 1
	_, page := w.get(server + w.path + "/doku.php?id=wiki:welcome")
	removed, _ := w.get(fmt.Sprintf("%s%s/%d.version", server, w.path, deployed-1))
	added, _ := w.get(fmt.Sprintf("%s%s/%d.version", server, w.path, deployed))
	for _, marker := range wikiMarker.FindAllStringSubmatch(page, -1) {
		seen, _ := strconv.ParseInt(marker[1], 10, 64)
		assert.GreaterOrEqual(w.t, seen, deployed, "%s has served %s", server, marker[0])
	}
	assert.Equal(w.t, http.StatusNotFound, removed)
	if steps%2 == 0 && w.steps.Load() == steps {
		assert.Equal(w.t, http.StatusOK, added)
		assert.Contains(w.t, page, fmt.Sprint("title-version-", deployed))
		assert.Contains(w.t, page, fmt.Sprint("header-version-", deployed))
		w.checked.Add(1)
	}
}

func (w *wikiSite) get(url string) (status int, body string) {
	response, err := (&http.Client{Timeout: time.Minute}).Get(url)
	if !assert.NoError(w.t, err) {
		return 0, ""
	}
	defer func() { _ = response.Body.Close() }()
	b, _ := io.ReadAll(response.Body) // a partial page fails the caller's checks
	return response.StatusCode, string(b)
}
