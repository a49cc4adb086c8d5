package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/e2e/bench/device"
)

// With -rtt, -disk-latency or -disk-mibs, bench runs in namespaces of its own, and each node of a volume
// gets an emulated disk (package device). The delays apply only during measurements.

const (
	emulatedDisks = 3
	diskBytes     = 8 << 30 // of each disk; only written blocks take memory
)

// emulates reports whether the run needs emulated hardware.
func (cfg Config) emulates() bool { return cfg.RTT > 0 || cfg.Disk != device.Speed{} }

func (cfg Config) validateHardware() error {
	switch {
	case min(cfg.RTT, cfg.Disk.Latency) < 0 || max(cfg.RTT, cfg.Disk.Latency) > time.Second:
		return fmt.Errorf("-rtt %v, -disk-latency %v: each must be from 0 to 1s, such as 4ms", cfg.RTT, cfg.Disk.Latency)
	case cfg.Disk.BytesPerSecond < 0:
		return fmt.Errorf("-disk-mibs %d: must be positive, or 0 for no limit", cfg.Disk.BytesPerSecond/mib)
	case cfg.emulates() && (cfg.Target != "" || cfg.Floor || cfg.Keep || cfg.Against != "plain" && cfg.other() == ""):
		return errors.New("-rtt and the disk flags need -against plain or binary:PATH, and no -target, -floor or -keep; " +
			"measure another storage system with -also NAME:command=PATH")
	}
	return nil
}

// hardware is the emulated devices of a run. A nil *hardware is the machine's own.
type hardware struct {
	disks   []string // mount points
	images  string   // directory of the disk images
	devices []runningDevice
}

type runningDevice struct {
	cmd     *exec.Cmd
	control io.WriteCloser
	speed   device.Speed
}

// serveDevice implements `bench device [IMAGE]`.
func serveDevice(args []string) error {
	if len(args) == 0 {
		return device.ServeNetwork()
	}
	return device.ServeDisk(args[0], diskBytes)
}

// startHardware sets b.hardware, also if it fails.
func (b *bench) startHardware(ctx context.Context) error {
	if err := prepareNamespaces(b.dir); err != nil {
		return err
	}
	b.hardware = &hardware{images: filepath.Join(b.dir, "images")}
	if err := unix.Mount("bench", b.dir, "tmpfs", 0, "mode=755"); err != nil {
		return fmt.Errorf("mount tmpfs at %s: %w", b.dir, err)
	}
	err := errors.Join(os.Mkdir(b.hardware.images, 0o755), b.startNetwork(ctx))
	for i := 0; i < emulatedDisks && err == nil; i++ {
		err = b.startDisk(ctx, fmt.Sprint("disk_", i))
	}
	return err
}

// startNetwork passes all TCP packets of the namespace through an emulated link.
func (b *bench) startNetwork(ctx context.Context) error {
	if err := b.hardware.start(device.Speed{Latency: b.cfg.RTT / 2}); err != nil {
		return err
	}
	// BBR would size its window for the round trip without delay, which it remembers for ten seconds.
	return b.shell(ctx, "echo reno >/proc/sys/net/ipv4/tcp_congestion_control && "+
		"iptables-legacy -w -A OUTPUT -o lo -p tcp -j NFQUEUE --queue-num 0")
}

func (b *bench) startDisk(ctx context.Context, name string) error {
	h := b.hardware
	image, dir := filepath.Join(h.images, name), filepath.Join(b.dir, name)
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Mkdir(dir, 0o755)); err != nil {
		return err
	} else if err := h.start(b.cfg.Disk, image); err != nil {
		return err
	}
	h.disks = append(h.disks, dir)
	// A loop device keeps the settings of its previous user. It is detached when it is unmounted.
	return b.shell(ctx, `set -e; loop=$(losetup --find --show --direct-io=on -b 4096 %s); trap "losetup -d $loop" EXIT
		echo none >/sys/block/${loop#/dev/}/queue/scheduler; blockdev --setra 256 $loop
		mkfs.ext4 -q -m 0 -N 100000 -E nodiscard,lazy_itable_init=0 $loop; mount $loop %s`, image, dir)
}

// start returns when a new device is ready.
func (h *hardware) start(speed device.Speed, args ...string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.Command("chrt", append([]string{"--fifo", "1", self, "device"}, args...)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), "GOMAXPROCS=1", "GODEBUG=asyncpreemptoff=1", "GOGC=400"), os.Stderr
	ownGroup(cmd)
	control, errIn := cmd.StdinPipe()
	ready, errOut := cmd.StdoutPipe()
	if err := errors.Join(errIn, errOut, cmd.Start()); err != nil {
		return err
	}
	h.devices = append(h.devices, runningDevice{cmd, control, speed})
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		return fmt.Errorf("start an emulated device: %w", err)
	}
	return nil
}

// delayed takes a sample with the delays in effect.
func (h *hardware) delayed(measure func() (sample, error)) (got sample, err error) {
	if h == nil {
		return measure()
	}
	for _, d := range h.devices {
		err = errors.Join(err, d.speed.Send(d.control))
	}
	began, before := time.Now(), machineCPU()
	if err == nil {
		got, err = measure()
	}
	if got != nil {
		got["machine_cpus"] = float64(machineCPU()-before) / float64(time.Since(began))
	}
	for _, d := range h.devices {
		err = errors.Join(err, device.Speed{}.Send(d.control))
	}
	return got, err
}

// machineCPU returns the CPU time that all processes have used, or 0 if it is unknown.
func machineCPU() time.Duration {
	var user, nice, system, idle, iowait, irq, softirq int64
	stat, _ := os.ReadFile("/proc/stat")
	_, _ = fmt.Sscanf(string(stat), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq)
	return time.Duration(user+nice+system+irq+softirq) * 10 * time.Millisecond
}

// placeNodes puts the nodes of a `remora dev` in dir on the emulated disks.
func (b *bench) placeNodes(ctx context.Context, dir string) (err error) {
	for i := 0; b.hardware != nil && i < emulatedDisks && err == nil; i++ {
		from, to := filepath.Join(b.hardware.disks[i], filepath.Base(dir)), fmt.Sprintf("%s/nodes/node-%d", dir, i)
		err = b.shell(ctx, "mkdir -p %s %s && mount --bind %s %s", from, to, from, to)
	}
	return err
}

// startCommand starts another storage system on the emulated disks, and returns once it has mounted dir.
func (b *bench) startCommand(ctx context.Context, v variant) (side, error) {
	s := side{name: v.name, dir: filepath.Join(b.dir, v.name), only: v.only}
	if b.hardware == nil {
		return s, fmt.Errorf("-also %s: command= needs -rtt or a disk flag; otherwise use -against dir:PATH", v.name)
	}
	cmd := exec.Command(v.command, append([]string{s.dir}, b.hardware.disks...)...)
	cmd.Stderr = b.cfg.Log
	ownGroup(cmd)
	if err := errors.Join(os.Mkdir(s.dir, 0o755), cmd.Start()); err != nil {
		return s, err
	}
	b.commands = append(b.commands, cmd)
	return s, b.shell(ctx, "until mountpoint -q %s; do sleep 0.1; done", s.dir)
}

// stopHardware unmounts the working directory. The rigs must have stopped.
func (b *bench) stopHardware() (err error) {
	if b.hardware == nil {
		return nil
	}
	for _, cmd := range b.commands {
		exited := make(chan struct{})
		go func() { _ = cmd.Wait(); close(exited) }()
		err = errors.Join(err, stop(cmd.Process.Pid, syscall.SIGTERM, exited, time.Minute))
	}
	err = errors.Join(err, unix.Unmount(b.dir, unix.MNT_DETACH))
	for _, d := range b.hardware.devices {
		err = errors.Join(err, d.control.Close(), d.cmd.Wait())
	}
	return err
}
