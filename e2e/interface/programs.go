package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/ast"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// programs builds the programs and asks them for commands, flags, exit codes, annotations and classes.
func programs(dir string, s *source, l list) (err error) {
	tmp, err := os.MkdirTemp("", "remora-interface-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(tmp)) }()
	build := exec.Command("go", "build", "-trimpath", "-o", tmp+"/", "./cmd/remora", "./cmd/remora-cluster", "./cmd/remora-init")
	build.Dir, build.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build the programs: %w\n%s", err, out)
	}
	a := asker{dir: tmp, types: s.flagTypes(), l: l}
	if err := os.Symlink("remora-cluster", filepath.Join(tmp, "kubectl-remora")); err != nil {
		return err
	}
	for _, program := range []string{"remora", "remora-cluster", "kubectl-remora"} {
		if err := a.command(program); err != nil {
			return err
		}
	}
	if err := a.exits(); err != nil {
		return err
	}
	return errors.Join(a.annotations(), a.classes())
}

type asker struct {
	dir   string
	types map[string][]string // of flags, by name
	l     list
}

// limit bounds each question to a program.
const limit = time.Minute

// run runs a program in an empty directory of its own.
func (a asker) run(in string, program string, args ...string) (out string, code int, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	cwd, err := os.MkdirTemp(a.dir, "cwd-")
	if err != nil {
		return "", 0, err
	}
	c := exec.CommandContext(ctx, filepath.Join(a.dir, program), args...)
	c.Dir, c.Env, c.Stdin = cwd, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + cwd}, strings.NewReader(in)
	var b bytes.Buffer
	c.Stdout, c.Stderr = &b, &b
	err = c.Run()
	var exit *exec.ExitError
	if errors.As(err, &exit) && exit.Exited() {
		return b.String(), exit.ExitCode(), nil
	}
	if err != nil {
		err = fmt.Errorf("%s %s: %w", program, strings.Join(args, " "), err)
	}
	return b.String(), 0, err
}

var (
	// commandHeading matches the heading of a command list: cobra's default, or that of a command group.
	commandHeading = regexp.MustCompile(`^(Available Commands|Commands .+):$`)
	commandLine    = regexp.MustCompile(`^  ([a-z][a-z0-9-]*) +\S`)
	flagLine       = regexp.MustCompile(`^ +(?:(-\w), )?--([a-z0-9-]+)( \S+)?   (.*)$`)
	defaultOf      = regexp.MustCompile(`\(default ([^:].*)\)$`) // not what people are told in words
)

// command lists a command with its flags and what is below it, as --help tells them.
func (a asker) command(program string, path ...string) error {
	help, code, err := a.run("", program, append(slices.Clone(path), "--help")...)
	if err != nil || code != 0 {
		return errors.Join(err, fmt.Errorf("%s --help: exit code %d: %s", strings.Join(append([]string{program}, path...), " "), code, help))
	}
	name := strings.Join(append([]string{program}, path...), " ")
	a.l["command "+name] = "there"
	section := ""
	for line := range strings.Lines(help) {
		line = strings.TrimSuffix(line, "\n")
		if line != "" && line[0] != ' ' {
			section = line
		}
		if m := commandLine.FindStringSubmatch(line); m != nil && commandHeading.MatchString(section) &&
			m[1] != "help" && m[1] != "completion" {
			if err := a.command(program, append(slices.Clone(path), m[1])...); err != nil {
				return err
			}
		}
		if m := flagLine.FindStringSubmatch(line); m != nil && strings.HasSuffix(section, "Flags:") && m[2] != "help" {
			a.flag(name, m[1], m[2], m[3] != "", m[4])
		}
	}
	return nil
}

func (a asker) flag(command, short, name string, valued bool, usage string) {
	meaning := strings.Join(a.types[name], " or ")
	if meaning == "" || !valued {
		meaning = map[bool]string{true: "value", false: "switch"}[valued]
	}
	if m := defaultOf.FindStringSubmatch(usage); m != nil {
		meaning += ", default " + m[1]
	}
	a.l["flag "+command+" --"+name] = meaning
	if short != "" {
		a.l["flag "+command+" "+short] = "--" + name
	}
}

// flagTypes are the types of flags: --help tells those only that have no name for their value.
func (s *source) flagTypes() map[string][]string {
	types := map[string][]string{}
	for dir, p := range s.packages {
		if !strings.HasPrefix(dir, "cmd/") {
			continue
		}
		for _, f := range p.files {
			ast.Inspect(f, func(n ast.Node) bool {
				c, ok := n.(*ast.CallExpr)
				if !ok {
					return true
				}
				sel, ok := c.Fun.(*ast.SelectorExpr)
				if !ok {
					return true
				}
				kind, at := strings.TrimSuffix(sel.Sel.Name, "P"), 0
				if kind, ok = strings.CutSuffix(kind, "Var"); ok {
					at = 1
				}
				if len(c.Args) < at+3 || !flagKind.MatchString(kind) {
					return true
				}
				if name, ok := s.eval(p, f, c.Args[at], nil); ok && len(name) == 1 && !slices.Contains(types[name[0]], strings.ToLower(kind)) {
					types[name[0]] = append(types[name[0]], strings.ToLower(kind))
					slices.Sort(types[name[0]])
				}
				return true
			})
		}
	}
	return types
}

var flagKind = regexp.MustCompile(`^(String|StringArray|StringSlice|StringToString|Bool|Int|Int64|Uint|Uint32|Uint64|Float64|Duration)$`)

// exits are exit codes that scripts go by.
func (a asker) exits() error {
	for _, c := range []struct{ what, in, program, args string }{
		{"a flag that is not there", "", "remora", "check . --no-such-flag"},
		{"a command that is not there", "", "remora", "no-such-command"},
		{"no command", "", "remora", ""},
		{"a directory without replicas", "", "remora", "check ."},
		{"a directory that is not there", "", "remora", "check nowhere"},
		{"nothing to print", "", "remora", "dump nowhere"},
		{"a manifest to leave alone", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n", "remora", "inject -f -"},
		{"a good manifest", manifest("size", "1Gi"), "remora", "inject -f -"},
		{"a bad annotation", manifest("size", "much"), "remora", "inject -f -"},
		{"no remora dev", "", "remora", "status"},
		{"no remora dev", "", "remora", "verify volume"},
		{"no remora dev", "", "remora", "snapshot create volume"},
		{"no bucket", "", "remora", "snapshot list volume"},
		{"no bucket", "", "remora", "bucket verify volume"},
		{"no bucket", "", "remora", "restore volume --to other"},
		{"a new file", "", "remora", "key new recovery.key"},
		{"always", "", "remora", "version"},
		{"no command", "", "kubectl-remora", ""},
		{"a command that is not there", "", "kubectl-remora", "no-such-command"},
		{"no volume named", "", "kubectl-remora", "verify"},
		{"nothing to run", "", "remora-init", ""},
	} {
		_, code, err := a.run(c.in, c.program, strings.Fields(c.args)...)
		if err != nil {
			return err
		}
		a.l[strings.TrimSpace("exit "+c.program+" "+c.args)+" ("+c.what+")"] = fmt.Sprint(code)
	}
	return nil
}
