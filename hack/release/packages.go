package main

import (
	"fmt"
	"net/mail"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/remora-storage/remora/hack/image"
	"github.com/remora-storage/remora/hack/programs"
)

// debianPackages returns the Debian packages that contribute files to the image.
func debianPackages(platforms []image.Platform) ([]component, error) {
	var all []component
	for _, p := range platforms {
		for _, f := range p.Files {
			if path.Dir(f.Path) != programs.PackageStatusDir {
				continue
			}
			// A Debian control file has the same syntax as a mail header.
			control, err := mail.ReadMessage(strings.NewReader(string(f.Data) + "\n"))
			if err != nil {
				return nil, fmt.Errorf("parse %s in the image: %w", f.Path, err)
			}
			name, version := control.Header.Get("Package"), control.Header.Get("Version")
			purl := fmt.Sprintf("pkg:deb/debian/%s@%s?arch=%s", url.QueryEscape(name), url.QueryEscape(version),
				control.Header.Get("Architecture"))
			all = append(all, component{Ref: purl, Type: "library", Name: name, Version: version, PURL: purl})
		}
	}
	slices.SortFunc(all, func(a, b component) int { return strings.Compare(a.Ref, b.Ref) })
	return slices.Compact(all), nil
}
