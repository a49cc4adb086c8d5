package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

const (
	treeTime = 2 * time.Second // how long a tree workload is repeated
	wikiPort = "8080"
	nobody   = 65534
)

// treeWorkload reads a tree that does not change, through a mount that has read it before.
type treeWorkload struct {
	name, title, unit string
	tree              string // see shared.sh
	// run repeats the workload for at least d, or once if d is 0, and returns its rate.
	run func(dir string, d time.Duration) (float64, error)
}

func treeWorkloads() []treeWorkload {
	return []treeWorkload{
		{"walk", "repeated walk", "files/s", "repository", walkTree},
		{"walk-user", "repeated walk, not the owner", "files/s", "repository", walkAsNobody},
		{"deep", "repeated walk, depth 10", "files/s", "deep", walkTree},
		{"deep-user", "repeated walk, depth 10, not the owner", "files/s", "deep", walkAsNobody},
		{"git", "git status, 3,000 files", "runs/min", "repository", gitStatus},
		{"python", "import sympy", "runs/min", "python", importSympy},
		{"wiki", "DokuWiki page", "requests/s", "wiki", serveWiki},
	}
}

// installTrees copies the trees of the selected workloads through the first mount of each system.
func (c *comparison) installTrees(ctx context.Context) error {
	var installed []string
	for _, w := range c.cfg.trees() {
		if slices.Contains(installed, w.tree) {
			continue
		}
		installed = append(installed, w.tree)
		for _, s := range c.systems {
			began := time.Now()
			if _, err := c.bench.run(ctx, 10*time.Minute, exec.Command(sharedScript, "copy", w.tree, s.mounts[0])); err != nil {
				return fmt.Errorf("copy the tree %s to %s: %w", w.tree, s.name, err)
			}
			c.bench.logf("copied the tree %s to %s in %.0f s", w.tree, s.name, time.Since(began).Seconds())
		}
	}
	return nil
}

// roundOfTrees runs each tree workload once without the network's delay, and then measures it.
func (c *comparison) roundOfTrees(ctx context.Context, round int) error {
	for _, w := range c.cfg.trees() {
		for i := range c.systems {
			s := c.systems[(i+round)%len(c.systems)]
			args := treeRun{Workload: w.name, Dir: filepath.Join(s.mounts[1], w.tree)}
			if err := c.bench.worker(ctx, "shared-tree", args, nil); err != nil {
				return fmt.Errorf("%s on %s: %w", w.title, s.name, err)
			}
			args.For = treeTime
			err := c.sample(sharedRow{Title: w.title, Unit: w.unit, Clients: 1}, s.name, func() (rate float64, err error) {
				err = c.bench.worker(ctx, "shared-tree", args, &rate)
				return rate, err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

type treeRun struct {
	Workload, Dir string
	For           time.Duration
}

func runTree(args treeRun) (float64, error) {
	for _, w := range treeWorkloads() {
		if w.name == args.Workload {
			return w.run(args.Dir, args.For)
		}
	}
	return 0, fmt.Errorf("unknown workload %q", args.Workload)
}

// repeat calls step for at least d, and returns the calls per second.
func repeat(d time.Duration, step func() error) (_ float64, err error) {
	calls, began := 0, time.Now()
	for ; err == nil && (calls == 0 || time.Since(began) < d); calls++ {
		err = step()
	}
	return float64(calls) / time.Since(began).Seconds(), err
}

// walkTree lists each directory, and calls stat for and reads each file by its full path. A walk that is slow
// ends after d.
func walkTree(dir string, d time.Duration) (float64, error) {
	files, began := 0, time.Now()
	visit := func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d > 0 && time.Since(began) > d:
			return fs.SkipAll
		case e.Name() == ".git":
			return fs.SkipDir
		case e.IsDir():
			return nil
		}
		info, errStat := os.Lstat(path)
		content, errRead := os.ReadFile(path)
		if err := errors.Join(errStat, errRead); err != nil {
			return err
		} else if files++; int64(len(content)) != info.Size() {
			return fmt.Errorf("read %s: got %d bytes, want %d", path, len(content), info.Size())
		}
		return nil
	}
	_, err := repeat(d, func() error { return filepath.WalkDir(dir, visit) })
	return float64(files) / time.Since(began).Seconds(), err
}

// walkAsNobody is walkTree for a user whose access the kernel must check against ACLs.
func walkAsNobody(dir string, d time.Duration) (float64, error) {
	if err := errors.Join(os.Chdir(filepath.Dir(dir)), syscall.Setuid(nobody)); err != nil {
		return 0, err
	}
	return walkTree(filepath.Base(dir), d)
}

// repeatCommand repeats a command that must print nothing, and returns the runs per minute.
func repeatCommand(d time.Duration, name string, args ...string) (float64, error) {
	rate, err := repeat(d, func() error {
		if out, err := exec.Command(name, args...).CombinedOutput(); err != nil || len(out) > 0 {
			return errors.Join(fmt.Errorf("%s printed %.500q", name, out), err)
		}
		return nil
	})
	return 60 * rate, err
}

func gitStatus(dir string, d time.Duration) (float64, error) {
	return repeatCommand(d, "git", "-C", dir, "status", "--porcelain")
}

func importSympy(dir string, d time.Duration) (float64, error) {
	return repeatCommand(d, "/usr/bin/python3", "-c",
		"import sys; sys.path.insert(0, sys.argv[1]); import sympy; assert sympy.__file__.startswith(sys.argv[1])", dir)
}

// serveWiki starts PHP's web server with its default opcode cache, and requests one page after the other. The
// first request, which compiles the code, is not timed.
func serveWiki(dir string, d time.Duration) (float64, error) {
	const address = "127.0.0.1:" + wikiPort
	sessions, err := os.MkdirTemp("", "sessions")
	if err != nil {
		return 0, err
	}
	server := exec.Command("php", "-q", "-d", "session.save_path="+sessions, "-S", address, "-t", dir)
	if err := server.Start(); err != nil {
		return 0, err
	}
	defer func() { _, _, _ = server.Process.Kill(), server.Wait(), os.RemoveAll(sessions) }() // the result is known by then
	page := func() error { return requestPage("http://" + address + "/doku.php?id=wiki:syntax") }
	for began := time.Now(); errors.Is(page(), syscall.ECONNREFUSED) && time.Since(began) < 30*time.Second; {
		time.Sleep(20 * time.Millisecond)
	}
	return repeat(2*d, page) // the opcode cache checks its files every two seconds
}

func requestPage(url string) error {
	response, err := http.Get(url)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(response.Body)
	if err = errors.Join(err, response.Body.Close()); err == nil && !bytes.Contains(body, []byte("Basic Text Formatting")) {
		err = fmt.Errorf("%s: got %s and %.500q, want the page about the syntax", url, response.Status, body)
	}
	return err
}
