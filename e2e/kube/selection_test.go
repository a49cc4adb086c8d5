//go:build kube

package kube

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"strconv"

	"github.com/remora-storage/remora/e2e/cluster/binaries"
	"github.com/remora-storage/remora/e2e/internal/suite"
)

// selection holds the flags that choose a part of the suite.
type selection struct {
	ci    bool
	turn  suite.Turn
	shard suite.Shard
}

func (s *selection) register() {
	flag.BoolVar(&s.ci, "ci", false, "run the tests that are bold in e2e/GUARANTEES.md, unless -run is set")
	flag.Var(&s.turn, "turn", "with -ci, run only the core tests and part `i` of the others")
	flag.Var(&s.shard, "shard", "run part `i/n` of the suite, unless -run is set")
}

// names returns the selected tests, or none if the flags select the whole suite.
func (s *selection) names(ctx context.Context) ([]string, error) {
	root, err := binaries.Root(ctx)
	switch {
	case err != nil:
		return nil, err
	case s.ci && s.shard.Count > 0:
		return nil, errors.New("-ci and -shard cannot be combined")
	case !s.ci && s.turn > 0:
		return nil, errors.New("-turn needs -ci")
	case s.ci:
		return s.turn.Names(root)
	case s.shard.Count > 0:
		return s.shard.Names(root)
	}
	return nil, nil
}

// apply sets the flags of package testing. An explicit -run wins, because a retry adds it to the
// flags of the first run.
func (s *selection) apply(ctx context.Context) error {
	names, err := s.names(ctx)
	if err != nil {
		return err
	}
	given := map[string]bool{}
	flag.Visit(func(f *flag.Flag) { given[f.Name] = true })
	if !given["test.parallel"] {
		err = flag.Set("test.parallel", strconv.Itoa(suite.Parallelism))
	}
	if len(names) > 0 && listing() {
		for _, name := range names {
			fmt.Println(name)
		}
		return flag.Set("test.list", "^$")
	}
	if len(names) > 0 && !given["test.run"] {
		fmt.Println("selected cluster tests:", names)
		return errors.Join(err, flag.Set("test.run", suite.Pattern(names)))
	}
	return err
}

// listing reports whether the tests are only listed, which needs no cluster.
func listing() bool { return flag.Lookup("test.list").Value.String() != "" }
