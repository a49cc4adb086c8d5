package main

import (
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// printedByReleases are the pages and sections in the docs directory that the messages and help texts
// of released binaries name. They must stay, at least as stubs.
var printedByReleases = strings.Fields(`
	annotations.md backup-tools.md block.md bucket.md check.md claims.md cluster-snapshots.md
	cluster.md cold-data.md components.md#webhook disks.md install.md#kubernetes-distributions
	install.md#requirements keys.md local-bucket.md metrics.md migrating.md node.md#privileged-mode
	offline-tools.md#check-a-disk offline-tools.md#work-with-snapshots
	operations.md#recover-from-a-lost-quorum persistent-volume-claims.md placement.md privileged.md
	raw-devices.md#prepare-the-nodes recovery.md replication.md#network requirements.md
	restore-and-clone.md#velero revert.md schedules.md security.md#during-an-outage
	security.md#key-service security.md#the-recovery-key snapshots.md standby.md storageclass.md
	tenants.md tracing.md troubleshooting.md#a-block-volume-fails
	troubleshooting.md#a-snapshot-or-restore-fails troubleshooting.md#event-reasons
	upgrade.md#disk-format-2 virtual-machines.md webhook.md`)

// namedPage matches a page, with an optional anchor, as code and manifests name it.
var namedPage = regexp.MustCompile(`\b(docs/[a-z0-9/-]+\.md)\b(?:#([a-z0-9-]+))?`)

// isStub reports whether a page only names the new locations of its content.
func isStub(page string) bool { return strings.HasPrefix(page, "# Moved: ") }

// TestReleasedPages checks that the pages that releases name exist, and that no other stub does.
func TestReleasedPages(t *testing.T) {
	all, printed := pages(t), map[string]bool{}
	for _, reference := range printedByReleases {
		name, anchor, _ := strings.Cut(path.Join("docs", reference), "#")
		printed[name] = true
		if all[name] == "" || anchor != "" && !anchors(all[name])[anchor] {
			t.Errorf("%s is missing, but released messages name it; leave a stub", reference)
		}
	}
	for name, page := range all {
		if isStub(page) && !printed[name] {
			t.Errorf("%s is a stub that no release names; delete it", name)
		}
	}
}

// TestNoLinksToStubs checks that pages, code and manifests refer to content, and not to a stub.
func TestNoLinksToStubs(t *testing.T) {
	all := pages(t)
	require.True(t, isStub(all[path.Join("docs", "node.md")]))
	for name, text := range files(t, ".md", ".go", ".yaml", ".sh", ".py", ".txt") {
		var targets []string
		for _, m := range namedPage.FindAllStringSubmatch(text, -1) {
			targets = append(targets, m[1])
		}
		for _, m := range link.FindAllStringSubmatch(text, -1) {
			file, _, _ := strings.Cut(m[1], "#")
			targets = append(targets, path.Join(path.Dir(name), file))
		}
		for _, to := range targets {
			if isStub(all[to]) {
				t.Errorf("%s refers to the stub %s; use the page that the stub names", name, to)
			}
		}
	}
}
