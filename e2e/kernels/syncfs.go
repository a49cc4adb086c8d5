package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// syncWaitsForQuorum stops the other replicas of a volume. A write that sync(2) follows must then
// not complete, and must once they continue.
func (d *dev) syncWaitsForQuorum() (string, error) {
	const dir = disk + "/replicated"
	if err := d.start(dir, strings.Replace(manifest, "replicas: 1", "replicas: 3", 1)); err != nil {
		return "", err
	}
	// A child process that starts later would flush the file, which waits for a blocked write.
	keepers, err := keeperPIDs(dir)
	if err != nil {
		return "", err
	}
	f, err := os.Create(dir + "/pods/db-0/data/file")
	if err != nil {
		return "", err
	}
	defer f.Close()
	if err := errors.Join(f.Sync(), signalAll(keepers, syscall.SIGSTOP)); err != nil {
		return "", err
	}
	written, synced := make(chan error, 1), make(chan struct{})
	go func() {
		_, err := f.WriteString("new")
		written <- err
		unix.Sync()
		close(synced)
	}()
	detail := ": each change waits"
	select {
	case <-synced:
		err = errors.New("sync returned without a quorum")
	case <-time.After(5 * time.Second):
		if len(written) > 0 {
			detail = ": the call waits"
		}
	}
	err = errors.Join(err, signalAll(keepers, syscall.SIGCONT), <-written)
	<-synced
	return detail, errors.Join(err, unix.Syncfs(int(f.Fd())))
}

func signalAll(pids []int, signal syscall.Signal) (err error) {
	for _, pid := range pids {
		err = errors.Join(err, syscall.Kill(pid, signal))
	}
	return err
}

// keeperPIDs returns the processes of all pods other than db-0.
func keeperPIDs(dir string) (pids []int, err error) {
	out, err := exec.Command(disk+"/remora", "status", "--dir", dir, "-o", "json").Output()
	if err != nil {
		return nil, fmt.Errorf("remora status: %w", err)
	}
	var status struct {
		Pods []struct {
			Name string
			PID  int
		}
	}
	err = json.Unmarshal(out, &status)
	for _, pod := range status.Pods {
		if pod.Name != "db-0" && pod.PID > 0 {
			pids = append(pids, pod.PID)
		}
	}
	return pids, err
}
