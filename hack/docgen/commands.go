package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// command is a command that users can run.
type command struct {
	program string   // "remora" or "kubectl remora"
	path    []string // the subcommands
	summary string
	usage   string // the arguments
	flags   []string
}

// listCommands builds the binaries at root, and reads the commands for users from their help.
func listCommands(root string) (all []command, err error) {
	dir, err := os.MkdirTemp("", "remora-docgen-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	for program, source := range map[string]string{"remora": "./cmd/remora", "kubectl remora": "./cmd/kubectl-remora"} {
		binary := filepath.Join(dir, strings.ReplaceAll(program, " ", "-"))
		build := exec.Command("go", "build", "-trimpath", "-ldflags=-s -w", "-o", binary, source)
		build.Dir, build.Env = root, append(os.Environ(), "CGO_ENABLED=0")
		if out, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build %s: %w\n%s", source, err, out)
		}
		found, err := walkHelp(command{program: program}, func(path []string) ([]byte, error) {
			return exec.Command(binary, append(slices.Clone(path), "--help")...).Output()
		})
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

var (
	subcommandLine = regexp.MustCompile(`^  ([a-z][a-z0-9-]*) +(\S.*)$`)
	flagLine       = regexp.MustCompile(`^ +(?:-\w, )?(--[a-z0-9-]+)`)
)

// walkHelp returns c, unless it only groups other commands, and the commands below it.
func walkHelp(c command, help func(path []string) ([]byte, error)) (all []command, _ error) {
	text, err := help(c.path)
	if err != nil {
		return nil, fmt.Errorf("%s --help: %w", c.name(), err)
	}
	var section string
	var below []command
	for line := range strings.SplitSeq(string(text), "\n") {
		if line != "" && line[0] != ' ' {
			section = line
		} else if m := flagLine.FindStringSubmatch(line); m != nil && strings.HasSuffix(section, "Flags:") && m[1] != "--help" {
			c.flags = append(c.flags, m[1])
		} else if usage, ok := strings.CutPrefix(line, "  "+c.name()); ok && section == "Usage:" && !strings.Contains(usage, "[command]") {
			c.usage = strings.TrimSuffix(usage, " [flags]")
		} else if m := subcommandLine.FindStringSubmatch(line); m != nil && m[1] != "help" &&
			(section == "Available Commands:" || section == "Commands for users:") {
			below = append(below, command{program: c.program, path: append(slices.Clone(c.path), m[1]), summary: m[2]})
		}
	}
	// A command that only groups others may still have --namespace for them.
	if len(c.path) > 0 && (len(below) == 0 || len(c.flags) > 1) {
		all = append(all, c)
	}
	for _, sub := range below {
		found, err := walkHelp(sub, help)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

func (c command) name() string { return strings.Join(append([]string{c.program}, c.path...), " ") }

// worksOn returns what the command needs, according to the flags that select it.
func (c command) worksOn() string {
	has := func(flag string) bool { return slices.Contains(c.flags, flag) }
	switch first := c.path[0]; {
	case c.program != "remora":
		return "a cluster"
	case has("--kubeconfig"):
		return "this machine, or a cluster"
	case c.name() == "remora bucket serve" || !has("--dir"):
		return "local files"
	case has("--bucket") && first != "dev" && first != "standby":
		return "a bucket"
	}
	return "dev mode"
}

// commandTable renders the commands of a program.
func commandTable(all []command, program string) (string, error) {
	rows := []string{"| command | works on | what it does | flags |", "|---|---|---|---|"}
	for _, c := range all {
		if c.program != program {
			continue
		}
		var own []string
		for _, flag := range c.flags {
			if program == "remora" || !slices.Contains([]string{"--kubeconfig", "--context", "--namespace"}, flag) {
				own = append(own, "`"+flag+"`")
			}
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s | %s |", strings.ReplaceAll(c.name()+c.usage, "|", `\|`), c.worksOn(), c.summary, strings.Join(own, ", ")))
	}
	if len(rows) == 2 {
		return "", fmt.Errorf("program %q has no commands", program)
	}
	return strings.Join(rows, "\n"), nil
}
