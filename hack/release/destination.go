package main

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	defaultRepository = "remora-storage/remora"
	defaultDownloads  = "https://github.com/remora-storage/remora/releases/download"
)

// destination is where a release is going to be published.
type destination struct {
	repository string // of the image, without a tag
	downloads  string // the files of a version are below downloads/VERSION
}

var repositoryName = regexp.MustCompile(`^([a-z0-9.-]+(:\d+)?/)?[a-z0-9]+([._/-]+[a-z0-9]+)*$`)

func (d destination) check() error {
	if !repositoryName.MatchString(d.repository) {
		return fmt.Errorf("repository %q is invalid; allowed: an image name in lowercase, without a tag; "+
			"fix: make release REPOSITORY=registry.example.com/remora", d.repository)
	}
	if u, err := url.Parse(d.downloads); err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" {
		return fmt.Errorf("download address %q is invalid; allowed: an HTTP or HTTPS URL; fix: make release DOWNLOADS=%s", d.downloads, defaultDownloads)
	}
	return nil
}

// krewManifest writes the manifest with which krew, the plugin manager of kubectl, installs the archives
// in dir. krew links the binary as kubectl-remora, which selects the commands of the plugin.
func (r release) krewManifest(dir string, archives []archive) error {
	text := fmt.Appendf(nil, `apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: remora
spec:
  version: %s
  homepage: https://github.com/remora-storage/remora
  shortDescription: Inspect and manage Remora volumes
  description: |
    Shows and checks Remora's volumes and replicas, takes and restores snapshots,
    migrates claims from other drivers, and tests an installation.
  platforms:
`, r.version)
	for _, a := range archives {
		top := r.archiveName(a)
		data, err := os.ReadFile(filepath.Join(dir, top+".tar.gz"))
		if err != nil {
			return err
		}
		text = fmt.Appendf(text, `  - selector: {matchLabels: {os: %s, arch: %s}}
    uri: %s/%s/%s.tar.gz
    sha256: "%x"
    bin: %[5]s/%[7]s
`, a.system, a.arch, strings.TrimSuffix(r.downloads, "/"), r.version, top, sha256.Sum256(data), a.plugin)
	}
	return os.WriteFile(filepath.Join(dir, r.name("-krew.yaml")), text, 0o644)
}
