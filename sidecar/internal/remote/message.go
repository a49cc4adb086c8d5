package remote

import (
	"encoding/binary"
	"fmt"
	"strings"
	"syscall"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/telemetry"
)

// Op is the operation of a Request.
type Op uint8

// The operations. The values are part of the wire format.
const (
	opAttach Op = iota + 1
	OpLookup
	OpGetAttr
	OpSetAttr
	OpReadlink
	OpCreate
	OpTmpfile
	OpLink
	OpUnlink
	OpRmdir
	OpRename
	OpReadDir
	OpRead
	OpWrite
	OpFallocate
	OpCopyRange
	OpSeek
	OpStatfs
	OpGetXattr
	OpListXattr
	OpSetXattr
	OpRemoveXattr
	OpTestLock
	OpSetLock
	OpWaitLock
	OpFlush   // releases the fcntl locks of Lock.Owner, and announces the OpRelease of Lock.Handle
	OpRelease // releases the locks that were taken through Lock.Handle
	opReserved

	// The remaining operations mirror methods of cachefs.FS that only a sole client calls.
	opMapped
	opCompareCached
	opUnseen
	opSetDiskType
	numOps
)

// Changes reports whether the operation may change the volume or its locks.
func (op Op) Changes() bool { return operations[op].class >= changes }

// InDirectory reports whether the operation concerns the names in a directory.
func (op Op) InDirectory() bool {
	return op == OpLookup || op >= OpCreate && op <= OpReadDir
}

// Flags of OpWrite.
const (
	WriteAppend      = 1 << iota // the owner chooses the offset
	WriteStored                  // writeback of a memory mapping
	WriteKillSetID               // the caller may not keep set-ID bits
	writeWhole                   // see cachefs.Caller.Whole
	WriteReportSpace             // the reply's Limit is the free space for each client, or 0 if the client must not write behind
	writeInOrder                 // executed after the connection's previous write with this flag
	WriteUnfinished              // an append through Lock.Handle that the next one may continue; see rule 5 in uses.go
)

// liftLimits is a flag of OpRead, OpWrite and OpFallocate on a disk; see Client.SuspendLimits.
const liftLimits = 128

// ListChanges is the flag of OpTestLock, OpSetLock and OpWaitLock that asks for the files whose content other clients
// have changed since the position in Offset. See Reply.Changes.
const ListChanges = 1

// Overlapped is the flag of OpSetLock that withdraws a lock on a directory, and has the owner report the conflict.
// See Reply.Overlaps.
const Overlapped = 2

// readDirAttrs is the flag of OpReadDir that adds the attributes to each entry.
const readDirAttrs = 1

// Flags of opAttach.
const (
	attachNew     = 1 << iota // the mount has never been served
	attachFSGroup             // GID is the pod's fsGroup, and Name its policy
	attachCaching             // the client can cache; the reply's Value is then the token for its control connection, or 0
)

// Flags of OpCreate, which make it open a regular file that exists; see cachefs.FS.OpenExisting.
const (
	CreateOrRead = 1 << iota
	CreateOrWrite
	CreateOrTruncate
	// CreateMappable asks for cachefs.UseMappable through Lock.Handle, also with OpTmpfile.
	CreateMappable
)

// NotMappable is the Value of a reply that refuses CreateMappable.
const NotMappable = 1

// MaxData is the most that a request reads or writes.
const MaxData = 1 << 20

// Args are the arguments of a Request that have a fixed size. FORMAT.md lists those of each operation.
type Args struct {
	Op       Op
	Unique   uint64 // the FUSE request ID, which identifies a retry
	UID, GID uint32
	Parent   telemetry.Parent

	Ino, ToIno       meta.Ino
	Offset, ToOffset uint64
	Length           uint64
	Flags            uint32
	Mode, Umask      uint32
	Rdev             uint32
	Lock             cachefs.Lock
}

// Request is one call.
type Request struct {
	Args
	Name, ToName string
	Data         []byte // not modified, and not retained after Client.Do
	// Into receives the data of the reply if it is large enough. It is not sent.
	Into []byte
	// Interrupt ends the wait of OpWaitLock with EINTR when it is closed. It is not sent.
	Interrupt <-chan struct{}

	delivered []uint64 // earlier requests whose replies have reached the kernel
}

// Result is the part of a Reply that has a fixed size.
type Result struct {
	Errno   uint32
	Saved   bool // the owner keeps the response until Client.Delivered is called
	Demoted bool // set-ID bits were cleared
	Locked  bool // the client has locks or uses on the file
	End     bool // a listing has no further entries
	Mapped  bool // see cachefs.Attr
	// Value is a number of bytes, an offset, or the first unused cookie of a listing.
	Value uint64
	Limit uint64   // the end of a range that begins at Value
	Ino   meta.Ino // the inode that Inode describes, or 0
	Inode meta.Inode
	Lock  cachefs.Lock
}

// Reply is the outcome of a Request.
type Reply struct {
	Result
	Data []byte // must not be modified, unless it is Request.Into

	grants []cachefs.Attr // the inodes that the client may cache
}

func (r *Reply) appendHead(b []byte) []byte {
	if b = encode(b, &r.Result); len(r.grants) > 0 {
		b = encode(b, r.grants)
	}
	return b
}

func (r *Reply) decodeHead(head []byte) error {
	d := &decoder{b: head}
	for decode(d, &r.Result); len(d.b) > 0 && d.err == nil; {
		r.grants = append(r.grants, cachefs.Attr{})
		decode(d, &r.grants[len(r.grants)-1])
	}
	return d.err
}

// Attr returns the attributes in the reply.
func (r *Result) Attr() *cachefs.Attr {
	return &cachefs.Attr{Ino: r.Ino, Inode: r.Inode, Mapped: r.Mapped}
}

// limitOnlyUses is the Limit of a result with Locked if the file has no lock of an application.
const limitOnlyUses = 1

// ApplicationLocked reports, after a change of locks, whether the client's applications may still have one on the file.
func (r *Result) ApplicationLocked() bool { return r.Locked && r.Limit != limitOnlyUses }

// Err returns the error of the call as a syscall.Errno, or nil.
func (r *Result) Err() error {
	if r.Errno == 0 {
		return nil
	}
	return syscall.Errno(r.Errno)
}

var le = binary.LittleEndian

// encode appends a value of a fixed size.
func encode[T any](b []byte, value T) []byte {
	b, err := binary.Append(b, le, value)
	if err != nil {
		panic(err) // the type has no fixed size
	}
	return b
}

// decoder reads values from a message. It keeps the first error.
type decoder struct {
	b   []byte
	err error
}

func decode[T any](d *decoder, into *T) {
	n, err := binary.Decode(d.b, le, into)
	if d.b = d.b[n:]; err != nil && d.err == nil {
		d.err = fmt.Errorf("%w: %w", ErrMalformed, err)
	}
}

func (d *decoder) bytes(n int) []byte {
	if len(d.b) < n {
		d.b, d.err = nil, fmt.Errorf("%w: a field of %d bytes is truncated", ErrMalformed, n)
		return make([]byte, n)
	}
	b := d.b[:n]
	d.b = d.b[n:]
	return b
}

func appendString(b []byte, s string) []byte { return append(le.AppendUint16(b, uint16(len(s))), s...) }

func (d *decoder) string() string { return string(d.bytes(int(le.Uint16(d.bytes(2))))) }

func appendNumbers[T ~uint64](b []byte, numbers []T) []byte {
	for _, n := range numbers {
		b = le.AppendUint64(b, uint64(n))
	}
	return b
}

// numbers reads the rest of the message.
func numbers[T ~uint64](d *decoder) (all []T) {
	for len(d.b) > 0 {
		all = append(all, T(le.Uint64(d.bytes(8))))
	}
	return all
}

func (r *Request) appendHead(b []byte) []byte {
	return appendNumbers(appendString(appendString(encode(b, &r.Args), r.Name), r.ToName), r.delivered)
}

func decodeRequest(head []byte) (*Request, error) {
	d, r := &decoder{b: head}, &Request{}
	decode(d, &r.Args)
	r.Name, r.ToName = d.string(), d.string()
	r.delivered = numbers[uint64](d)
	if d.err == nil && (r.Op == 0 || r.Op == opReserved || r.Op >= numOps) {
		d.err = fmt.Errorf("%w: unknown operation %d", ErrMalformed, r.Op)
	}
	return r, d.err
}

// setAttrData is the wire form of cachefs.SetAttr.
type setAttrData struct {
	HasMode, HasUID, HasGID, HasSize, HasAtime, HasMtime, HasCtime bool
	AtimeNow, MtimeNow, KillSuidGid, BeforeWrite                   bool

	Mode, UID, GID      uint32
	Size                uint64
	Atime, Mtime, Ctime meta.Time
}

func flatten[T any](p *T) (value T, has bool) {
	if p == nil {
		return value, false
	}
	return *p, true
}

func optional[T any](value T, has bool) *T {
	if !has {
		return nil
	}
	return &value
}

// EncodeSetAttr returns the data of OpSetAttr.
func EncodeSetAttr(s cachefs.SetAttr) []byte {
	d := setAttrData{AtimeNow: s.AtimeNow, MtimeNow: s.MtimeNow, KillSuidGid: s.KillSuidGid, BeforeWrite: s.BeforeWrite}
	d.Mode, d.HasMode = flatten(s.Mode)
	d.UID, d.HasUID = flatten(s.UID)
	d.GID, d.HasGID = flatten(s.GID)
	d.Size, d.HasSize = flatten(s.Size)
	d.Atime, d.HasAtime = flatten(s.Atime)
	d.Mtime, d.HasMtime = flatten(s.Mtime)
	d.Ctime, d.HasCtime = flatten(s.Ctime)
	return encode(nil, &d)
}

func decodeSetAttr(b []byte) (cachefs.SetAttr, error) {
	var d setAttrData
	from := &decoder{b: b}
	decode(from, &d)
	return cachefs.SetAttr{
		Mode: optional(d.Mode, d.HasMode), UID: optional(d.UID, d.HasUID), GID: optional(d.GID, d.HasGID),
		Size: optional(d.Size, d.HasSize), Atime: optional(d.Atime, d.HasAtime), Mtime: optional(d.Mtime, d.HasMtime),
		Ctime:    optional(d.Ctime, d.HasCtime),
		AtimeNow: d.AtimeNow, MtimeNow: d.MtimeNow, KillSuidGid: d.KillSuidGid, BeforeWrite: d.BeforeWrite,
	}, from.err
}

// entryHeader is the size of a listing's entry without its name.
const entryHeader = 19

// direntSize returns the space that an entry with a name of n bytes takes in a FUSE reply.
func direntSize(n int) int {
	const header, align = 24, 8
	return (header + n + align - 1) / align * align
}

func appendEntry(b []byte, e meta.CookieEntry) []byte {
	return appendString(append(le.AppendUint64(le.AppendUint64(b, e.Cookie), uint64(e.Ino)), e.Type), e.Name)
}

func (d *decoder) entry() meta.CookieEntry {
	fixed := d.bytes(17)
	return meta.CookieEntry{Cookie: le.Uint64(fixed), Ino: meta.Ino(le.Uint64(fixed[8:])), Type: fixed[16], Name: d.string()}
}

// Entries decodes the reply to OpReadDir.
func (r *Reply) Entries() (all []meta.CookieEntry, _ error) {
	d := &decoder{b: r.Data}
	for len(d.b) > 0 {
		all = append(all, d.entry())
	}
	return all, d.err
}

// Statfs decodes the reply to OpStatfs.
func (r *Reply) Statfs() (s cachefs.Statfs, _ error) {
	d := &decoder{b: r.Data}
	decode(d, &s)
	return s, d.err
}

// Names decodes the reply to OpListXattr.
func (r *Reply) Names() []string {
	return strings.FieldsFunc(string(r.Data), func(c rune) bool { return c == 0 })
}
