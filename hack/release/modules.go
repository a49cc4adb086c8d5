package main

import (
	"bytes"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/remora-storage/remora/hack/programs"
)

// roots is the module that provides the image's root CA certificates. No binary links it.
const roots = "golang.org/x/crypto/x509roots/fallback"

// library is the name of the Go standard library in vulnerability databases.
const library = "std"

// linked returns the version of each module in the image, by module path. It reads the build
// information embedded in the binaries.
func linked(built string, archs []string) (map[string]string, error) {
	modules := map[string]string{}
	for _, arch := range archs {
		for _, n := range programs.Names() {
			info, err := buildinfo.ReadFile(filepath.Join(built, arch, n))
			if err != nil {
				return nil, fmt.Errorf("%s for %s: %w", n, arch, err)
			}
			for _, m := range info.Deps {
				if m.Replace != nil {
					return nil, fmt.Errorf("%s has a replace directive in go.mod, which breaks go install of the published module", m.Path)
				}
				modules[m.Path] = m.Version
			}
			modules[library] = strings.TrimPrefix(info.GoVersion, "go")
		}
	}
	version, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", roots).Output()
	if err != nil {
		return nil, fmt.Errorf("module %s: %w", roots, err)
	}
	modules[roots] = strings.TrimSpace(string(version))
	return modules, nil
}

// licenses returns Remora's LICENSE file, and a NOTICES file with the licenses of all linked
// modules. Most of those licenses require that their text is included.
func licenses(modules map[string]string) ([]file, error) {
	own, err := os.ReadFile("LICENSE")
	if err != nil {
		return nil, err
	}
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(modules)), func(path string) bool { return path == library })
	listed, err := exec.Command("go", append([]string{"list", "-m", "-f", "{{.Path}} {{.Dir}}"}, paths...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("list module directories: %w", err)
	}
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("find GOROOT: %w", err)
	}
	var all bytes.Buffer
	for line := range strings.Lines(library + " " + string(goroot) + string(listed)) {
		module, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		text, err := licenseOf(dir)
		if err != nil {
			return nil, fmt.Errorf("license of %s: %w", module, err)
		}
		fmt.Fprintf(&all, "==== %s %s\n\n%s\n", module, modules[module], text)
	}
	return []file{{name: "LICENSE", data: own}, {name: "NOTICES", data: all.Bytes()}}, nil
}

var licenseFile = regexp.MustCompile(`(?i)^(licen[sc]e|copying|notice|patents)([.-].*)?$`)

// licenseOf concatenates the license files in a module's root directory.
func licenseOf(dir string) ([]byte, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var text []byte
	for _, e := range entries {
		if e.Type().IsRegular() && licenseFile.MatchString(e.Name()) {
			data, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				return nil, err
			}
			text = append(append(text, data...), '\n')
		}
	}
	if len(text) == 0 {
		return nil, fmt.Errorf("%s has no LICENSE, COPYING or NOTICE file", dir)
	}
	return text, nil
}

// component is a component of a CycloneDX 1.6 SBOM. See https://cyclonedx.org/docs/1.6/json.
type component struct {
	Ref     string `json:"bom-ref"`
	Type    string `json:"type"`
	Name    string `json:"name"`
	Version string `json:"version"`
	PURL    string `json:"purl"`
}

type bom struct {
	Format      string `json:"bomFormat"`
	SpecVersion string `json:"specVersion"`
	Version     int    `json:"version"`
	Metadata    struct {
		Timestamp string    `json:"timestamp"`
		Component component `json:"component"`
	} `json:"metadata"`
	Components   []component  `json:"components"`
	Dependencies []dependency `json:"dependencies"`
}

type dependency struct {
	Ref       string   `json:"ref"`
	DependsOn []string `json:"dependsOn,omitempty"`
}

func module(kind, path, version string) component {
	// A package URL encodes the "+" in a version as %2B.
	purl := "pkg:golang/" + path + "@" + strings.ReplaceAll(version, "+", "%2B")
	return component{Ref: purl, Type: kind, Name: path, Version: version, PURL: purl}
}

// writeSBOM writes the software bill of materials, which lists all Go modules and Debian packages
// for vulnerability scanners.
func (r release) writeSBOM(dir string, modules map[string]string, packages ...component) error {
	b := bom{Format: "CycloneDX", SpecVersion: "1.6", Version: 1}
	b.Metadata.Timestamp = r.time.Format("2006-01-02T15:04:05Z")
	b.Metadata.Component = module("application", "github.com/remora-storage/remora", r.version)
	for _, path := range slices.Sorted(maps.Keys(modules)) {
		b.Components = append(b.Components, module("library", path, modules[path]))
	}
	b.Components = append(b.Components, packages...)
	all := dependency{Ref: b.Metadata.Component.Ref}
	for _, c := range b.Components {
		all.DependsOn = append(all.DependsOn, c.Ref)
	}
	b.Dependencies = []dependency{all}
	text, err := json.MarshalIndent(b, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, r.name(".cdx.json")), append(text, '\n'), 0o644)
}
