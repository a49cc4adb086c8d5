// Command lint runs the analyzers of go vet, staticcheck, errorlint, depguard and operations.go in
// staticcheck's driver, which loads each package once and caches the results. Run it in the module's
// root directory. It accepts the flags of staticcheck.
package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"slices"

	"github.com/OpenPeeDeeP/depguard/v2"
	"github.com/polyfloyd/go-errorlint/errorlint"
	"golang.org/x/tools/go/analysis"
	"golang.org/x/tools/go/analysis/suite/vet"
	"honnef.co/go/tools/lintcmd"
	"honnef.co/go/tools/simple"
	"honnef.co/go/tools/staticcheck"
	"honnef.co/go/tools/stylecheck"
	"honnef.co/go/tools/unused"
	"sigs.k8s.io/yaml"
)

func main() {
	imports, err := importRules(".depguard.yaml")
	if err != nil {
		fmt.Fprintln(os.Stderr, "lint:", err)
		os.Exit(2)
	}
	cmd := lintcmd.NewCommand("lint")
	cmd.ParseFlags(os.Args[1:])
	cmd.AddAnalyzers(slices.Concat(simple.Analyzers, staticcheck.Analyzers, stylecheck.Analyzers)...)
	cmd.AddAnalyzers(unused.Analyzer)
	cmd.AddBareAnalyzers(vet.Suite...)
	cmd.AddBareAnalyzers(errorlint.NewAnalyzer(), imports, operationState())
	cmd.Run()
}

// importRules returns depguard's analyzer with the rules in a file.
func importRules(file string) (*analysis.Analyzer, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var rules depguard.LinterSettings
	if err := yaml.UnmarshalStrict(text, &rules); err != nil {
		return nil, fmt.Errorf("parse %s: %w", file, err)
	}
	analyzer, err := depguard.NewAnalyzer(&rules)
	if err != nil {
		return nil, fmt.Errorf("compile the rules of %s: %w", file, err)
	}
	// The driver's cache key includes the names of the analyzers, but not their settings.
	analyzer.Name += fmt.Sprintf("_%.4x", sha256.Sum256(text))
	return analyzer, nil
}
