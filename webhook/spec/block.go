package spec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// File systems for block volumes. These are the values of AttrFS.
const (
	Ext4 = "ext4"
	XFS  = "xfs"
)

func fileSystems() []string { return []string{Ext4, XFS} }

// Size limits of a block volume. The minimums are what mkfs needs for a journaled file system. The
// maximum is the largest file that a Remora volume can hold.
const (
	minExt4 = 16 << 20
	minXFS  = 300 << 20
	maxDisk = 16 << 40
)

func volumeKey(name, attr string) string { return name + "." + Domain + "/" + attr }

// mode parses the mode and file system annotations of a volume whose class and size are already
// set.
func (p *parser) mode(v *Volume) {
	modeKey, fsKey := volumeKey(v.Name, AttrMode), volumeKey(v.Name, AttrFS)
	modes := []string{string(ModeFilesystem), string(ModeBlock)}
	mode, hasMode := p.annotations[modeKey]
	fs, hasFS := p.annotations[fsKey]
	if !hasFS {
		fs = Ext4
	}
	switch {
	case hasMode && !slices.Contains(modes, mode):
		p.bad(modeKey, "is unknown", strings.Join(modes, ", "), didYouMean(mode, modes, "remove the annotation"))
	case Mode(mode) != ModeBlock && hasFS:
		p.bad(fsKey, "has no effect in filesystem mode", "this annotation only in block mode",
			"add "+modeKey+": block, or remove the annotation")
	case Mode(mode) != ModeBlock:
	case v.Engine == v1alpha1.EngineLocal:
		p.bad(modeKey, "is not supported by class "+Quote(v.Class)+", because the local engine uses a node directory",
			string(ModeFilesystem), "remove the annotation, or choose another class")
	case !slices.Contains(fileSystems(), fs):
		p.bad(fsKey, "is not a supported file system for block-backed volumes", strings.Join(fileSystems(), ", "),
			didYouMean(fs, fileSystems(), `use "ext4", or remove the annotation`))
	default:
		v.Mode, v.FSType = ModeBlock, fs
		p.diskSize(v)
	}
}

func (p *parser) diskSize(v *Volume) {
	minimum := int64(minExt4)
	if v.FSType == XFS {
		minimum = minXFS
	}
	if nearest := min(max(v.Size, minimum), maxDisk); v.Size != 0 && v.Size != nearest {
		p.bad(volumeKey(v.Name, AttrSize), "is out of range for a block-backed volume with "+v.FSType,
			formatSize(minimum)+" to "+formatSize(maxDisk), fmt.Sprintf("use %q", formatSize(nearest)))
	}
}

// Raw reports whether the pod gets the volume as a block device.
func (v Volume) Raw() bool { return v.FSType == v1alpha1.FSNone }

// makeRaw turns the volume of a claim into a raw device.
func (v *Volume) makeRaw() (problems []Problem) {
	if v.Mode, v.FSType = ModeBlock, v1alpha1.FSNone; v.Size > maxDisk {
		problems = append(problems, Problem{Key: "spec.resources.requests.storage", Value: formatSize(v.Size), HasValue: true,
			What: "is too large for a raw device", Allowed: "at most " + formatSize(maxDisk), Fix: "use several claims"})
	}
	return problems
}

// DeviceSize rounds the requested size of a raw device up to whole blocks, so that an image of that size fits.
func DeviceSize(requested int64) int64 {
	const blockSize = 4096
	return (requested + blockSize - 1) / blockSize * blockSize
}

// CheckMode returns a Problem if the mode or file system that v requests differs from that of the
// existing Volume named object. fsType is that Volume's file system in block mode, or empty in
// filesystem mode.
func (v Volume) CheckMode(object, fsType string) error {
	if v.FSType == fsType {
		return nil
	}
	if v.Raw() || fsType == v1alpha1.FSNone {
		return Problem{Key: "spec.volumeMode", What: "Volume " + object + " cannot be converted between a raw device and a file system",
			Allowed: "the mode in which its data was written", Fix: "use a claim with that volumeMode (docs/use/raw-devices.md)"}
	}
	p := Problem{Key: volumeKey(v.Name, AttrMode), Value: string(v.Mode), HasValue: true}
	has := "a block volume with " + fsType
	switch {
	case fsType == "":
		has, p.Allowed = "a filesystem volume", string(ModeFilesystem)
	case v.FSType == "":
		p.Allowed = string(ModeBlock)
	default:
		p.Key, p.Value, p.Allowed = volumeKey(v.Name, AttrFS), v.FSType, fsType
	}
	p.What = fmt.Sprintf("Volume %s is %s and cannot be converted", object, has)
	p.Fix = fmt.Sprintf("use %q; to migrate, add a second volume of the new type to the pod and copy with "+
		"`cp -a /old/. /new/` (docs/use/block.md)", p.Allowed)
	return p
}
