package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// openRawDevices opens the loop devices of a node's raw volumes: Remora's and the kubelet's. All nodes share one
// kernel, so these devices would survive a power cut. While they are open, their numbers are not reused.
func (c cluster) openRawDevices(n node) (devices []*os.File) {
	table, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", c.pid(n.String())))
	if err != nil {
		return nil // the node is off
	}
	defer table.Close()
	mounts, _ := mountinfo.GetMountsFromReader(table, mountinfo.PrefixFilter("/var/lib/kubelet/plugins/kubernetes.io/csi/volumeDevices"))
	loops, _ := filepath.Glob("/sys/block/loop*") // the pattern is valid
	for _, loop := range loops {
		text, _ := os.ReadFile(filepath.Join(loop, "loop", "backing_file")) // missing for a free device
		file := strings.TrimSpace(string(text))
		if slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool {
			return file == m.Mountpoint || m.FSType == "fuse.remora" && filepath.Base(file) == fmt.Sprint("remora-raw-", m.Minor)
		}) {
			if device, err := os.Open("/dev/" + filepath.Base(loop)); err == nil {
				devices = append(devices, device)
			}
		}
	}
	return devices
}

// detachDevices detaches and closes loop devices.
func detachDevices(devices []*os.File) (err error) {
	for _, device := range devices {
		if failure := unix.IoctlSetInt(int(device.Fd()), unix.LOOP_CLR_FD, 0); !errors.Is(failure, unix.ENXIO) {
			err = errors.Join(err, os.NewSyscallError("detach "+device.Name(), failure))
		}
		err = errors.Join(err, device.Close())
	}
	return err
}
