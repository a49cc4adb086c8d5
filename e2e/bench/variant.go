package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// variant describes one side as changes to the volume that the other flags select.
type variant struct {
	name       string
	binary     string // build of remora; empty means -remora
	block      bool
	replicas   int                   // 0 keeps the class of the manifest
	durability v1alpha1.Durability   // empty means the class's default
	directIO   v1alpha1.DirectIO     // empty means the class's default
	peerReads  v1alpha1.PeerReads    // empty means the class's default
	remote     v1alpha1.RemoteWrites // if set, the pod has a remote mount
	command    string                // mounts another storage system; the side then has no volume
	only       []string              // the workloads that run on this side; nil means all
	dataGiB    int64                 // file size of the workloads sr and sw; 0 means smallData
	fio        string                // replacement for fio; the side then has no volume
}

const alsoHelp = "measure another side in the same rounds, as NAME:KEY=VALUE,...; may be repeated. " +
	"It inherits -mode and -replicas. Keys: " +
	"mode=block, replicas=N, durability=write, directIO=serial or concurrent, peerReads=whenBusy, " +
	"remoteWrites=durable or pipelined (a remote mount), only=WORKLOAD+WORKLOAD, binary=PATH (another build of remora), " +
	"command=PATH (gets a directory and the emulated disks, and mounts another storage system there until SIGTERM), " +
	"data=GiB (file size of the workloads sr and sw), and fio=PATH (a program that takes fio's options, " +
	"drives another storage system and prints fio's JSON report)"

// parseVariant parses one value of the -also flag.
func parseVariant(text string) (variant, error) {
	name, settings, found := strings.Cut(text, ":")
	v := variant{name: name}
	if !found {
		return v, errors.New("must be NAME:KEY=VALUE, such as one:replicas=1")
	}
	if !regexp.MustCompile(`^[a-z0-9][a-z0-9-]*$`).MatchString(name) {
		return v, fmt.Errorf("name %q: must consist of lowercase letters, digits and hyphens", name)
	}
	if slices.Contains([]string{"plain", "remora", "other", "floor", "files", "target"}, name) {
		return v, fmt.Errorf("name %q: is reserved for a built-in side; choose another", name)
	}
	for setting := range strings.SplitSeq(settings, ",") {
		if err := v.set(setting); err != nil {
			return v, fmt.Errorf("setting %q: %w", setting, err)
		}
	}
	return v, nil
}

func (v *variant) set(setting string) error {
	key, value, _ := strings.Cut(setting, "=")
	n, _ := strconv.Atoi(value) // 0 if value is not a number
	switch {
	case setting == "mode=block":
		v.block = true
	case setting == "durability=write":
		v.durability = v1alpha1.Durability(value)
	case setting == "directIO=concurrent" || setting == "directIO=serial":
		v.directIO = v1alpha1.DirectIO(value)
	case setting == "peerReads=whenBusy":
		v.peerReads = v1alpha1.PeerReads(value)
	case setting == "remoteWrites=durable" || setting == "remoteWrites=pipelined":
		v.remote = v1alpha1.RemoteWrites(value)
	case key == "only":
		v.only = strings.Split(value, "+")
		if slices.ContainsFunc(v.only, func(name string) bool { return !slices.Contains(names(), name) }) {
			return fmt.Errorf("must be workloads joined by +, from %s", strings.Join(names(), ", "))
		}
	case key == "command" && value != "":
		v.command = value
		return checkExecutable(value)
	case key == "replicas" && (n == 1 || n == 3):
		v.replicas = n
	case key == "data" && n >= 1:
		v.dataGiB = int64(n)
	case key == "binary" && value != "":
		v.binary = value
		return checkExecutable(value)
	case key == "fio" && value != "":
		v.fio = value
		return checkExecutable(value)
	default:
		return errors.New("must be mode=block, durability=write, directIO=serial or concurrent, peerReads=whenBusy, " +
			"remoteWrites=durable or pipelined, replicas=1 or 3, data=GiB, only=WORKLOADS, command=PATH, binary=PATH or fio=PATH")
	}
	return nil
}

func checkExecutable(path string) error {
	if _, err := exec.LookPath(path); err != nil {
		return fmt.Errorf("must name an executable file: %w", err)
	}
	return nil
}

// inherit applies -mode and -replicas, so that the variant differs from the main volume only in its
// own settings.
func (v variant) inherit(cfg Config) variant {
	base := cfg.variant(v.name)
	v.block, v.replicas = v.block || base.block, cmp.Or(v.replicas, base.replicas)
	return v
}

// hasClass reports whether the variant needs a VolumeClass of its own.
func (v variant) hasClass() bool {
	return v.replicas > 0 || v.durability != "" || v.directIO != "" || v.peerReads != "" || v.remote != ""
}

// configOf returns the configuration with which `remora dev` serves a variant. If the variant
// changes the volume, configOf writes a modified manifest.
func (b *bench) configOf(v variant) (Config, error) {
	cfg := b.cfg
	if v.binary != "" {
		cfg.Remora = v.binary
	}
	if !v.block && !v.hasClass() && v.dataGiB == 0 {
		return cfg, nil
	}
	manifest, err := os.ReadFile(cfg.Volume)
	if err != nil {
		return cfg, err
	}
	if manifest, err = v.apply(manifest, cfg.FS); err != nil {
		return cfg, fmt.Errorf("manifest %s: %w", cfg.Volume, err)
	}
	cfg.Volume = filepath.Join(b.dir, v.name+".yaml")
	return cfg, os.WriteFile(cfg.Volume, manifest, 0o644)
}

// apply changes all volumes of a manifest. fs is the file system of block volumes.
func (v variant) apply(manifest []byte, fs string) ([]byte, error) {
	size := regexp.MustCompile(`(?m)^( +\S+\.remora\.dev/)size:.*\n`)
	if !size.Match(manifest) {
		return nil, errors.New("must have VOLUME.remora.dev/size on a line of its own")
	}
	if v.dataGiB > 0 {
		manifest = size.ReplaceAll(manifest, fmt.Appendf(nil, "${1}size: %dGi\n", v.dataGiB+8))
	}
	if v.block {
		manifest = size.ReplaceAll(manifest, []byte("${1}mode: block\n${1}fs: "+fs+"\n$0"))
	}
	if !v.hasClass() {
		return manifest, nil
	}
	class := "apiVersion: remora.dev/v1alpha1\nkind: VolumeClass\nmetadata:\n  name: bench\nspec:\n"
	class += fmt.Sprintf("  replicas: %d\n", max(v.replicas, 1))
	if v.durability != "" {
		class += fmt.Sprintf("  durability: %s\n", v.durability)
	}
	if v.directIO != "" {
		class += fmt.Sprintf("  directIO: %s\n", v.directIO)
	}
	if v.peerReads != "" {
		class += fmt.Sprintf("  peerReads: %s\n", v.peerReads)
	}
	if v.remote != "" { // the nodes of remora dev have no labels
		class += "  locality: preferred\n  nodeSelector: {pool: storage}\n"
	}
	if v.remote == v1alpha1.RemoteWritesPipelined { // earlier builds do not have the field
		class += "  remoteWrites: pipelined\n"
	}
	manifest = regexp.MustCompile(`(?m)^ +\S+\.remora\.dev/class:.*\n`).ReplaceAll(manifest, nil)
	return append([]byte(class+"---\n"), size.ReplaceAll(manifest, []byte("${1}class: bench\n$0"))...), nil
}

// startVariant starts a `remora dev` for a variant, which bench.close stops.
func (b *bench) startVariant(ctx context.Context, v variant) (*rig, error) {
	cfg, err := b.configOf(v)
	if err != nil {
		return nil, err
	}
	if err := b.placeNodes(ctx, filepath.Join(b.dir, v.name)); err != nil {
		return nil, err
	}
	r, err := startRig(ctx, cfg, filepath.Join(b.dir, v.name), b.logf)
	if err != nil {
		return nil, fmt.Errorf("side %s: %w", v.name, err)
	}
	b.rigs = append(b.rigs, r)
	return r, nil
}

// sideOf starts a variant and returns its side. Its FUSE requests are not counted.
func (b *bench) sideOf(ctx context.Context, v variant) (side, error) {
	if v.fio != "" {
		return side{name: v.name, dir: b.dir, fio: v.fio, only: v.only}, nil
	} else if v.command != "" {
		return b.startCommand(ctx, v)
	}
	r, err := b.startVariant(ctx, v)
	if err != nil {
		return side{}, err
	}
	s, err := b.volume(ctx, r, v.name, "data")
	s.metrics, s.dataGiB, s.only = nil, v.dataGiB, v.only
	return s, err
}
