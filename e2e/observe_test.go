package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestTwoTenantsObserved checks that neither of two tenants sees the other in metrics, traces, top
// or the web page. The class of the tenant "shop" allows directory names and only a few trace
// rules. The tenant "bank" uses the default class.
func TestTwoTenantsObserved(t *testing.T) {
	t.Parallel()
	needRoot(t)
	tenant := func(namespace, name, class string) string {
		return strings.NewReplacer("{name: db}", "{name: "+name+", namespace: "+namespace+"}",
			"class: default", "class: "+class).Replace(statefulSet(1, "1Gi")) + "---\n"
	}
	i := start(t, filepath.Join(tempDir(t), "dev"), tenant("shop", "cart", "named")+tenant("bank", "loans", "default")+`
apiVersion: remora.dev/v1alpha1
kind: VolumeClass
metadata: {name: named}
spec: {replicas: 1, trace: {default: "off", allowed: [every], directoryNames: true}}
`, "--ui=127.0.0.1:0")
	const shop, bank = "shop.cart-0", "bank.loans-0"
	in := func(pod, script string) {
		i.program("", nil, "sh", "-ec", "cd "+i.mount(pod)+"; "+script).run(time.Minute)
	}
	in(shop, `mkdir -p "orders/$(printf '<b>\377')"; cd orders/*; echo >file`)
	in(bank, "mkdir debtors; echo >debtors/file")

	// The kernel does not give the new sidecar the file's parent directory.
	i.killSidecar(shop)
	scrape := func(pod string) string { return metricsText(t, filepath.Join(i.dir, "run", pod, "sidecar.sock")) }
	pollUntilContains(t, `directory="/orders/<b>\\xff",op="write"`, func() string {
		in(shop, `echo >>"orders/$(printf '<b>\377')/file"`)
		return scrape(shop)
	})
	require.Regexp(t, `directory="\d+",op="write"`, scrape(bank))
	require.NotContains(t, scrape(bank), "debtors")

	spans := func() string {
		b, err := os.ReadFile(filepath.Join(i.dir, "traces", shop+".jsonl"))
		require.NoError(t, err)
		return string(b)
	}
	require.Empty(t, spans())
	for line, response := range map[string]string{
		"data-cart-0 every":          "data-cart-0: every (off again when its sidecar restarts)",
		"data-cart-0 auto":           `is not allowed by class "named"; allowed: off, every`,
		"data-cart-0 ratio:2":        "above 0 and at most 1",
		"data-cart-0 slow:-1s":       "such as slow:250ms",
		"data-loans-0 off":           `serves a volume "data-loans-0"; its volumes are: data-cart-0`,
		"data-loans-0 -n bank":       "data-loans-0: every\n",
		"data-loans-0 -n none every": "use one of: shop, bank",
	} {
		pollUntilContains(t, response, i.commandFunc("trace rule "+line))
	}
	in(shop, "sync orders/*/file")
	require.NotRegexp(t, "loans|orders", pollUntilContains(t, "fuse.fsync", spans))

	require.NotContains(t, pollUntilContains(t, "data-cart-0", i.commandFunc("top --once --interval 100ms")), "loans")
	in(bank, "sync debtors")
	require.NotRegexp(t, "cart|orders", pollUntilContains(t, "path=/debtors", i.commandFunc("trace --once --slow 0 -n bank")))
	require.NotContains(t, pollUntilContains(t, "fuse.mkdir", func() string {
		exported, _ := os.ReadFile(filepath.Join(i.dir, "traces", bank+".jsonl")) // the poll repeats it
		return string(exported)
	}), "debtors")
	page := regexp.MustCompile(`Web UI: (\S+)`).FindStringSubmatch(pollUntilContains(t, "Ctrl-C stops", i.out.String))[1]
	require.NotContains(t, pollUntilContains(t, "data-cart-0", func() string { return download(t, page) }), "loans")
	require.Contains(t, download(t, page+"?volume=data-loans-0"), "no pod of namespace shop serves")
}

// commandFunc returns a function that runs a remora command line and returns its output followed by
// its error.
func (i *instance) commandFunc(line string) func() string {
	return func() string {
		out, err := i.supervised.Command(time.Minute, append(strings.Fields(line), "--dir", i.dir)...)
		return fmt.Sprint(string(out), err)
	}
}

// pollUntilContains calls ask until its result contains text, and returns that result.
func pollUntilContains(t *testing.T, text string, ask func() string) string {
	t.Helper()
	for began, tick := time.Now(), time.Tick(100*time.Millisecond); ; <-tick {
		response := ask()
		if strings.Contains(response, text) {
			return response
		}
		require.Less(t, time.Since(began), time.Minute, "no %q in:\n%s", text, response)
	}
}

func download(t *testing.T, url string) string {
	t.Helper()
	response, err := (&http.Client{Timeout: time.Minute}).Get(url)
	require.NoError(t, err)
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return string(b)
}
