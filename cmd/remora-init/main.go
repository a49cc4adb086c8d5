// Command remora-init is PID 1 of Remora's container image. It runs the command given by its
// arguments. If that command is a sidecar and is killed or panics, remora-init restarts it
// immediately in the same container.
//
// The kubelet also restarts containers, but after the first restart it backs off from 10 s up to 5
// minutes, and the application's I/O would block for that long. A sidecar that exits with an error,
// or that crashes repeatedly, is left to the kubelet, which shows the failure in the pod's status
// and backs off.
//
// `remora-init ready PORT` is the container's postStart hook. It exits once the sidecar serves
// every mount, and the kubelet then starts the pod's other containers. `remora-init ready 0PORT`,
// with a leading zero, is the kubelet's probe and has a shorter timeout. PORT may also be
// unix:PATH.
//
// `remora-init terminating PORT` is the preStop hook. It makes the sidecar write back its disks.
//
// `remora-init wait` blocks until SIGTERM or SIGINT. It is the only process in a node's guard pod.
//
// remora-init is a separate binary with minimal imports because it stays in the memory of every
// pod.
package main

import (
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

func main() {
	if len(os.Args) < 2 {
		fmt.Fprintln(os.Stderr, "usage: remora-init PROGRAM ARGUMENTS... | remora-init ready|terminating PORT")
		os.Exit(2)
	}
	hooks := map[string]func(address string) error{
		"ready":       func(address string) error { return ready(address, readyTimeout(address)) },
		"terminating": terminating,
	}
	if hook := hooks[os.Args[1]]; hook != nil && len(os.Args) == 3 {
		if err := hook(os.Args[2]); err != nil {
			fmt.Printf("remora-init: %s: %v\n", os.Args[1], err)
			os.Exit(1)
		}
		return
	}
	if os.Args[1] == "wait" {
		end := make(chan os.Signal, 1)
		signal.Notify(end, syscall.SIGTERM, syscall.SIGINT)
		<-end
		return
	}
	if len(os.Args) < 3 || os.Args[2] != "sidecar" {
		err := syscall.Exec(os.Args[1], os.Args[1:], os.Environ())
		fmt.Fprintln(os.Stderr, "remora-init:", os.Args[1], err)
		os.Exit(1)
	}
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGCHLD)
	os.Exit(supervise(programs(os.Args[1:]), signals))
}

// nobody is the UID and GID of the sidecar in a container that runs as root.
const nobody = 65534

// programs returns the processes to run in the container. Normally that is only the sidecar. In
// privileged mode, `remora hold` starts first with the same arguments; it creates the mounts and
// keeps their descriptors open across sidecar restarts. `remora hold` runs as root, and the sidecar
// does not.
func programs(args []string) []*program {
	serve := &program{args: args}
	if slices.Contains(args, "--mode=privileged") {
		serve.as = &syscall.Credential{Uid: nobody, Gid: nobody}
		return []*program{{args: append([]string{args[0], "hold"}, args[2:]...)}, serve}
	}
	return []*program{serve}
}

// After maxCrashes crashes within crashWindow, remora-init exits and leaves further restarts to the
// kubelet.
const (
	maxCrashes  = 20
	crashWindow = 30 * time.Second
)

// program is a child process that is restarted when it crashes.
type program struct {
	args   []string
	as     *syscall.Credential // nil means the same user as remora-init
	pid    int                 // 0 while the process is not running
	deaths []time.Time
}

func (p *program) start() error {
	pid, err := syscall.ForkExec(p.args[0], p.args, &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: &syscall.SysProcAttr{Setpgid: true, Credential: p.as},
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "remora-init:", p.args[0], err)
		return err
	}
	p.pid = pid
	return nil
}

// shouldRestart records and logs a crash, and reports whether to restart the process.
func (p *program) shouldRestart(pid int, status syscall.WaitStatus) bool {
	now := time.Now()
	p.deaths = append(p.deaths, now)
	if n := len(p.deaths); n >= maxCrashes {
		if now.Sub(p.deaths[n-maxCrashes]) < crashWindow {
			fmt.Fprintf(os.Stderr, "remora-init: %d crashes within %s; giving up and leaving restarts to the kubelet\n", maxCrashes, crashWindow)
			return false
		}
		p.deaths = p.deaths[1:]
	}
	fmt.Fprintf(os.Stderr, "remora-init: the %s (pid %d) died: %s; starting it again\n", p.args[1], pid, describe(status))
	return true
}

// supervise runs the processes until one of them exits and is not restarted, or until SIGTERM or
// SIGINT arrives. It then stops the remaining processes in reverse order, so that the sidecar exits
// before the holder. It returns the exit status as a shell would report it.
func supervise(all []*program, signals <-chan os.Signal) (result int) {
	ending := false
	end := func(status int) {
		if !ending {
			ending, result = true, status
			signalLast(all, syscall.SIGTERM)
		}
	}
	for _, p := range all {
		if err := p.start(); err != nil {
			end(1)
			break
		}
	}
	for anyRunning(all) {
		s := <-signals
		if s != syscall.SIGCHLD {
			if s == syscall.SIGTERM || s == syscall.SIGINT {
				ending = true
			}
			signalLast(all, s.(syscall.Signal)) // forward every signal
			continue
		}
		for pid, status := reap(); pid > 0; pid, status = reap() {
			for i, p := range all {
				if p.pid != pid {
					continue
				}
				p.pid = 0
				switch {
				case ending:
					if i == len(all)-1 && result == 0 {
						result = code(status)
					}
					signalLast(all, syscall.SIGTERM)
				case !crashed(status) || !p.shouldRestart(pid, status) || p.start() != nil:
					end(code(status))
				}
			}
		}
	}
	return result
}

func anyRunning(all []*program) bool {
	for _, p := range all {
		if p.pid != 0 {
			return true
		}
	}
	return false
}

// signalLast sends a signal to the last process in all that is still running.
func signalLast(all []*program, s syscall.Signal) {
	for _, a := range slices.Backward(all) {
		if a.pid != 0 {
			_ = syscall.Kill(a.pid, s) // the process may have exited already
			return
		}
	}
}

// reap collects any exited child, including adopted orphans. It returns PID 0 if there is none.
func reap() (int, syscall.WaitStatus) {
	var status syscall.WaitStatus
	pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
	if err != nil || pid < 0 {
		return 0, status
	}
	return pid, status
}

// crashed reports whether a process was killed by a signal or exited with status 2, which is a Go
// panic. remora exits with status 1 on ordinary errors.
func crashed(s syscall.WaitStatus) bool { return s.Signaled() || s.ExitStatus() == 2 }

func code(s syscall.WaitStatus) int {
	if s.Signaled() {
		return 128 + int(s.Signal())
	}
	return s.ExitStatus()
}

func describe(s syscall.WaitStatus) string {
	if s.Signaled() {
		return s.Signal().String()
	}
	return fmt.Sprintf("status %d", s.ExitStatus())
}
