package spec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/remora-storage/remora/api/v1alpha1"
)

// The file systems of a block volume: the values of AttrFS.
const (
	Ext4 = "ext4"
	XFS  = "xfs"
)

func fileSystems() []string { return []string{Ext4, XFS} }

// Sizes of a block volume: what mkfs takes with a journal, and the largest file of a volume.
const (
	minExt4 = 16 << 20
	minXFS  = 300 << 20
	maxDisk = 16 << 40
)

func volumeKey(name, attr string) string { return name + "." + Domain + "/" + attr }

// mode reads the mode and the file system of a volume whose class and size are known.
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
		p.bad(fsKey, "means nothing in mode filesystem", "a file system in mode block",
			"add "+modeKey+": block, or remove the annotation")
	case Mode(mode) != ModeBlock:
	case v.Engine == v1alpha1.EngineLocal:
		p.bad(modeKey, "is not offered by class "+Quote(v.Class)+", whose engine local is a directory of the node",
			string(ModeFilesystem), "remove the annotation, or choose another class")
	case !slices.Contains(fileSystems(), fs):
		p.bad(fsKey, "is not a file system of block volumes", strings.Join(fileSystems(), ", "),
			didYouMean(fs, fileSystems(), `write "ext4", or remove the annotation`))
	default:
		v.Mode, v.FSType = ModeBlock, fs
		p.diskSize(v)
	}
}

func (p *parser) diskSize(v *Volume) {
	least := int64(minExt4)
	if v.FSType == XFS {
		least = minXFS
	}
	if nearest := min(max(v.Size, least), maxDisk); v.Size != 0 && v.Size != nearest {
		p.bad(volumeKey(v.Name, AttrSize), "is not a size of a block volume with "+v.FSType,
			formatSize(least)+" to "+formatSize(maxDisk), fmt.Sprintf("write %q", formatSize(nearest)))
	}
}

// CheckMode returns a Problem unless v asks for what the Volume object, which has data, is: a disk with the file
// system fsType, or files if that is empty.
func (v Volume) CheckMode(object, fsType string) error {
	if v.FSType == fsType {
		return nil
	}
	p := Problem{Key: volumeKey(v.Name, AttrMode), Value: string(v.Mode), HasValue: true}
	has := "a disk with " + fsType
	switch {
	case fsType == "":
		has, p.Allowed = "files", string(ModeFilesystem)
	case v.FSType == "":
		p.Allowed = string(ModeBlock)
	default:
		p.Key, p.Value, p.Allowed = volumeKey(v.Name, AttrFS), v.FSType, fsType
	}
	p.What = fmt.Sprintf("the Volume %s has %s, and is never converted", object, has)
	p.Fix = fmt.Sprintf("write %q; to change over, give the pod a second volume of the new kind and copy with "+
		"`cp -a /old/. /new/` (docs/block.md)", p.Allowed)
	return p
}
