package session

import (
	"encoding/binary"

	"github.com/remora-storage/remora/telemetry"
)

// opOf returns the telemetry operation for an opcode of linux/fuse.h.
func opOf(opcode uint32) telemetry.Op {
	if op, ok := opcodes[opcode]; ok {
		return op
	}
	return telemetry.OpOther
}

var opcodes = map[uint32]telemetry.Op{
	1: telemetry.OpLookup, 2: telemetry.OpForget, 3: telemetry.OpGetattr, 4: telemetry.OpSetattr, 5: telemetry.OpReadlink,
	6: telemetry.OpSymlink, 8: telemetry.OpMknod, 9: telemetry.OpMkdir, 10: telemetry.OpUnlink, 11: telemetry.OpRmdir,
	12: telemetry.OpRename, 13: telemetry.OpLink, 14: telemetry.OpOpen, 15: telemetry.OpRead, 16: telemetry.OpWrite,
	17: telemetry.OpStatfs, 18: telemetry.OpRelease, 20: telemetry.OpFsync, 21: telemetry.OpSetxattr, 22: telemetry.OpGetxattr,
	23: telemetry.OpListxattr, 24: telemetry.OpRemovexattr, 25: telemetry.OpFlush, 26: telemetry.OpInit, 27: telemetry.OpOpendir,
	28: telemetry.OpReaddir, 29: telemetry.OpReleasedir, 30: telemetry.OpFsyncdir, 31: telemetry.OpGetlk, 32: telemetry.OpSetlk,
	33: telemetry.OpSetlk, 34: telemetry.OpAccess, 35: telemetry.OpCreate, opInterrupt: telemetry.OpInterrupt, 37: telemetry.OpBmap,
	38: telemetry.OpDestroy, 39: telemetry.OpIoctl, 40: telemetry.OpPoll, 42: telemetry.OpForget, 43: telemetry.OpFallocate,
	44: telemetry.OpReaddirplus, 45: telemetry.OpRename, 46: telemetry.OpLseek, 47: telemetry.OpCopyFileRange,
	50: telemetry.OpSyncfs, 51: telemetry.OpTmpfile, 52: telemetry.OpStatx, 53: telemetry.OpCopyFileRange,
}

// opcode returns the opcode of a request, or 0 if the request is too short.
func opcode(in []byte) uint32 {
	if len(in) < inHeaderSize {
		return 0
	}
	return binary.LittleEndian.Uint32(in[4:])
}

// syncs reports whether requests with this opcode wait until the log has committed all records.
func syncs(opcode uint32) bool {
	return opcode == opFsync || opcode == opFsyncdir || opcode == opSyncfs
}

// changes reports whether requests with this opcode create records and must wait until the log
// admits them. They are setattr, symlink, mknod, mkdir, unlink, rmdir, rename, link, write,
// setxattr, removexattr, create, fallocate, rename2, copy_file_range and tmpfile.
func changes(opcode uint32) bool {
	const all = 1<<4 | 1<<6 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12 | 1<<13 | 1<<opWrite | 1<<21 | 1<<24 | 1<<35 | 1<<43 | 1<<45 | 1<<47 | 1<<51
	return opcode < 64 && uint64(all)>>opcode&1 != 0
}
