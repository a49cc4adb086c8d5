// Command apidiff prints the incompatible changes of Go packages between an older source tree and
// the working directory, one on each line. hack/scripts/apidiff runs it for the last release:
//
//	apidiff OLD_DIR ./PACKAGE...
//
// It reads the compiler's export data from the build cache. The command of the same name in
// golang.org/x/exp type-checks all dependencies from source, once for each package.
package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: apidiff OLD_DIR ./PACKAGE...")
		os.Exit(2)
	}
	changes, err := incompatible(os.Args[1], ".", os.Args[2:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "apidiff:", err)
		os.Exit(1)
	}
	for _, change := range changes {
		fmt.Println(change)
	}
}

func incompatible(oldDir, newDir string, patterns []string) (changes []string, _ error) {
	released, err := load(oldDir, patterns)
	if err != nil {
		return nil, err
	}
	current, err := load(newDir, patterns)
	if err != nil {
		return nil, err
	}
	for _, old := range released {
		if strings.Contains(old.PkgPath+"/", "/internal/") {
			continue
		}
		i := slices.IndexFunc(current, func(p *packages.Package) bool { return p.PkgPath == old.PkgPath })
		if i < 0 {
			changes = append(changes, old.PkgPath+": removed")
			continue
		}
		for _, c := range apidiff.Changes(old.Types, current[i].Types).Changes {
			if !c.Compatible {
				changes = append(changes, old.PkgPath+": "+c.Message)
			}
		}
	}
	return changes, nil
}

func load(dir string, patterns []string) ([]*packages.Package, error) {
	all, err := packages.Load(&packages.Config{Dir: dir, Mode: packages.NeedName | packages.NeedTypes}, patterns...)
	if err != nil {
		return nil, fmt.Errorf("load the packages of %s: %w", dir, err)
	} else if len(all) == 0 {
		return nil, fmt.Errorf("no package in %s matches %v", dir, patterns)
	}
	for _, p := range all {
		if len(p.Errors) > 0 {
			return nil, fmt.Errorf("load %s in %s: %w", p.ID, dir, p.Errors[0])
		}
	}
	return all, nil
}
