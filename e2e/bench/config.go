package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/remora-storage/remora/e2e/bench/device"
)

// Config configures a benchmark run.
type Config struct {
	Remora   string        // path of the binary, which is run as `remora dev`
	Volume   string        // path of a manifest with one pod and one volume
	Dir      string        // parent of the working directory; empty means /var/tmp
	Against  string        // baseline to compare the volume with; see againstHelp
	Mode     string        // volume mode: filesystem or block
	FS       string        // file system of block volumes
	Replicas int           // number of replicas; 0 keeps the classes of Volume
	Also     []variant     // further sides
	Linux    string        // tar archive of the Linux source, for the tree workload
	Peers    string        // where peers store data: disk, or tmpfs to emulate separate disks
	Target   string        // directory to measure instead of a volume; empty starts `remora dev`
	Floor    bool          // whether to measure package floor as a third side
	RTT      time.Duration // round trip of the emulated network; see hardware.go
	Disk     device.Speed  // of each emulated disk
	Isolated bool          // whether this process is the child of runIsolated
	Only     []string      // workloads to run; empty means all that are not marked extra
	All      bool          // whether to run the extra workloads as well
	Rounds   int           // number of measurements of each workload on each side
	Timed    time.Duration // duration of each timed measurement
	JSON     string        // path of the JSON report; empty disables the file
	Keep     bool          // whether to keep the working directory and its logs
	Out      io.Writer     // receives the result tables
	Log      io.Writer     // receives progress messages
	Args     []string      // command-line arguments, recorded in the report
}

// againstHelp describes values of Config.Against for the flag's help text.
const againstHelp = "plain (a plain directory), unsealed (a volume without encryption), " +
	"one (a one-replica volume, against three replicas), " +
	"bare (three processes that only replicate a log: the minimum cost of replication, against three replicas), " +
	"dir:PATH (a directory on another storage system, against three replicas), " +
	"or binary:PATH (the same volume, served by another build of remora)"

// defaultVolume has one replica, unless -replicas changes it.
const defaultVolume = "e2e/bench/volume.yaml"

func parse(args []string) (Config, error) {
	cfg := Config{Out: os.Stdout, Log: os.Stderr, Args: args}
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.StringVar(&cfg.Remora, "remora", "bin/remora", "path of the remora binary to measure")
	flags.StringVar(&cfg.Volume, "volume", defaultVolume, "manifest with one pod and one volume")
	flags.StringVar(&cfg.Dir, "dir", "", "working directory for both sides (default: a new directory in /var/tmp)")
	flags.StringVar(&cfg.Target, "target", "", "measure this existing directory instead of a volume")
	flags.StringVar(&cfg.Against, "against", "plain", "baseline to compare the volume with: "+againstHelp)
	flags.StringVar(&cfg.Peers, "peers", "disk",
		"with -against one or bare, where the two peer replicas store data: disk (the owner's disk) or tmpfs")
	flags.StringVar(&cfg.Mode, "mode", "filesystem",
		"volume mode: filesystem or block; with -against plain, block also measures a filesystem-mode volume")
	flags.StringVar(&cfg.FS, "fs", "ext4", "file system for -mode block: ext4 or xfs")
	flags.StringVar(&cfg.Linux, "linux", "", "uncompressed tar archive of the Linux source, for the tree workload")
	flags.BoolVar(&cfg.Floor, "floor", false, "also measure an in-memory file system, to show the minimum cost of FUSE")
	flags.IntVar(&cfg.Replicas, "replicas", 0, "number of replicas, 1 or 3 "+
		"(default: 3; 1 with -floor; that of the manifest with -volume and with -against unsealed, one, bare or dir:PATH)")
	flags.Func("also", alsoHelp, func(text string) error {
		v, err := parseVariant(text)
		cfg.Also = append(cfg.Also, v)
		return err
	})
	flags.DurationVar(&cfg.RTT, "rtt", 0, "emulate a network with this round trip, such as 4ms, and one disk in memory for each replica")
	flags.DurationVar(&cfg.Disk.Latency, "disk-latency", 0, "latency of each request to an emulated disk, such as 4ms")
	diskMiBs := flags.Int64("disk-mibs", 0, "bandwidth of each emulated disk in MiB/s; 0 means no limit")
	flags.BoolVar(&cfg.Isolated, "isolated", false, "internal: the process runs in its own namespaces")
	only := flags.String("only", "", "comma-separated workloads to run, or apps for all app-*: "+strings.Join(names(), ","))
	flags.BoolVar(&cfg.All, "all", false, "also run the workloads that are skipped by default")
	flags.IntVar(&cfg.Rounds, "rounds", 3, "number of measurements of each workload on each side")
	seconds := flags.Float64("seconds", 4, "duration of each timed measurement, as a number of seconds; at least 1")
	flags.StringVar(&cfg.JSON, "json", "bin/bench.json", "file to write the JSON report to; empty disables the file")
	flags.BoolVar(&cfg.Keep, "keep", false, "keep the working directory and its logs after the run")
	if err := flags.Parse(args); err != nil {
		return cfg, err
	}
	cfg.Disk.BytesPerSecond = *diskMiBs * mib
	cfg.Timed = time.Duration(*seconds * float64(time.Second))
	if cfg.rival() != "" {
		cfg.Volume = "e2e/bench/replication.yaml"
	}
	switch cfg.Against {
	case "unsealed":
		cfg.Volume = "e2e/bench/sealing.yaml"
	case "one", "bare":
		cfg.Volume = "e2e/bench/replication.yaml"
	}
	if cfg.Replicas == 0 && cfg.Volume == defaultVolume && !cfg.Floor {
		cfg.Replicas = 3
	}
	if *only != "" {
		cfg.Only = expandGroups(strings.Split(*only, ","))
	} else if cfg.Against == "bare" {
		cfg.Only = []string{"replication"} // the only workload that the bare baseline supports
	}
	return cfg, cfg.validate(flags.Args())
}

// variant returns the measured volume as a variant with the given name.
func (cfg Config) variant(name string) variant {
	return variant{name: name, block: cfg.Mode == "block", replicas: cfg.Replicas}
}

// other returns the PATH of -against binary:PATH, which is another build to compare with, or "".
func (cfg Config) other() string {
	binary, ok := strings.CutPrefix(cfg.Against, "binary:")
	if !ok {
		return ""
	}
	return binary
}

// rival returns the PATH of -against dir:PATH, or "". PATH is a directory on another file system
// that a three-replica volume is compared with.
func (cfg Config) rival() string {
	dir, ok := strings.CutPrefix(cfg.Against, "dir:")
	if !ok {
		return ""
	}
	return dir
}

func (cfg Config) validate(rest []string) error {
	if len(rest) > 0 {
		return fmt.Errorf("unexpected argument %q: only flags are accepted, see -help", rest[0])
	}
	if err := errors.Join(cfg.validateMode(), cfg.validateHardware()); err != nil {
		return err
	}
	if !slices.Contains([]int{0, 1, 3}, cfg.Replicas) {
		return fmt.Errorf("-replicas %d: must be 1 or 3", cfg.Replicas)
	}
	if len(cfg.Also) > 0 && cfg.Target != "" {
		return errors.New("-also cannot be combined with -target")
	}
	if cfg.Rounds < 1 {
		return fmt.Errorf("-rounds %d: must be at least 1", cfg.Rounds)
	}
	if !slices.Contains([]string{"plain", "unsealed", "one", "bare"}, cfg.Against) && cfg.rival() == "" && cfg.other() == "" {
		return fmt.Errorf("-against %q: must be plain, unsealed, one, bare, dir:PATH or binary:PATH", cfg.Against)
	}
	if cfg.Replicas > 0 && cfg.Against != "plain" && cfg.other() == "" {
		return fmt.Errorf("-replicas cannot be combined with -against %s, which has its own volumes", cfg.Against)
	}
	if cfg.Peers != "disk" && (cfg.Peers != "tmpfs" || cfg.Against != "one" && cfg.Against != "bare") {
		return fmt.Errorf("-peers %q: must be disk, or tmpfs with -against one or bare", cfg.Peers)
	}
	if cfg.Against == "bare" && !slices.Equal(cfg.Only, []string{"replication"}) {
		return errors.New("-against bare requires -only replication: the bare baseline has no file system")
	}
	if cfg.Floor && (cfg.Against != "plain" || cfg.Target != "") {
		return errors.New("-floor requires -against plain and cannot be combined with -target")
	}
	if cfg.Timed < time.Second {
		return fmt.Errorf("-seconds %v: must be at least 1", cfg.Timed.Seconds())
	}
	for _, name := range cfg.Only {
		if !slices.Contains(names(), name) {
			return fmt.Errorf("-only %q: unknown workload; must be one of %s", name, strings.Join(names(), ", "))
		}
	}
	return nil
}
