package remote

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/cachefs/meta"
)

// buffer is a Conn that reads what was written to it.
type buffer struct{ bytes.Buffer }

func (b *buffer) Write(parts ...[]byte) error {
	_, err := b.Buffer.Write(bytes.Join(parts, nil))
	return err
}

func (b *buffer) Close() error { return nil }

func sampleRequest() *Request {
	return &Request{Name: "a", ToName: "bc", Data: []byte("data"), delivered: []uint64{19},
		Op: OpRename, Unique: 2, UID: 3, GID: 4, Ino: 5, ToIno: 6, Offset: 7, ToOffset: 8, Length: 9, Flags: 10, Mode: 11,
		Umask: 12, Rdev: 13, Lock: cachefs.Lock{Start: 14, End: 15, Owner: 16, Handle: 17, PID: 18, Type: cachefs.WriteLock, Flock: true}}
}

func framed(t *testing.T, r *Request) []byte {
	conn := &buffer{}
	require.NoError(t, newFramer(conn).send(kindRequest, 1, r.appendHead, r.Data))
	return conn.Bytes()
}

// TestFormat fails if a field of a Go type changes what sidecars and keepers of other releases receive.
func TestFormat(t *testing.T) {
	require.Equal(t, ""+
		"524d52430104000001000000000000009700000004000000a6c9fd5a0b02000000000000000300000004000000000000"+
		"000000000000000000000000000000000000000000000500000000000000060000000000000007000000000000000800"+
		"00000000000009000000000000000a0000000b0000000c0000000d0000000e000000000000000f000000000000001000"+
		"000000000000110000000000000012000000010101006102006263130000000000000064617461",
		hex.EncodeToString(framed(t, sampleRequest())))
	result := Result{Errno: 1, Saved: true, End: true, Value: 2, Ino: 3, Lock: cachefs.Lock{Start: 4},
		Inode: meta.Inode{Mode: 5, UID: 6, GID: 7, Nlink: 8, Size: 9, Blocks: 10, Parent: 11, Mtime: meta.Time{Sec: 12}}}
	require.Equal(t, ""+
		"0100000001000001"+"00"+"0200000000000000"+"0000000000000000"+
		"0300000000000000050000000600000007000000080000000000000000000000"+
		"09000000000000000a000000000000000b000000000000000000000000000000000000000c0000000000000000000000"+
		"000000000000000000000000000000000000000000000000040000000000000000000000000000000000000000000000"+
		"0000000000000000000000000000",
		hex.EncodeToString(encode(nil, &result)))
	require.Equal(t, []int{67, 40, 105}, []int{binary.Size(setAttrData{}), binary.Size(cachefs.Statfs{}), binary.Size(cachefs.Attr{})})

	sent, received := Reply{Result: result, grants: []cachefs.Attr{{Ino: 13}, {Ino: 14}}}, Reply{}
	require.Equal(t, encode(encode(encode(nil, &result), &sent.grants[0]), &sent.grants[1]), sent.appendHead(nil))
	require.NoError(t, received.decodeHead(sent.appendHead(nil)))
	require.Equal(t, sent, received)
	require.Equal(t, []kind{10, 11, 12, 13, 14, 15}, []kind{kindControl, kindRenew, kindLease, kindRecall, kindRecalled, kindRelease})
}

func TestCorruptFrameIsRejected(t *testing.T) {
	for i := range framed(t, sampleRequest()) {
		b := framed(t, sampleRequest())
		b[i] ^= 0x10
		_, err := newFramer(&buffer{*bytes.NewBuffer(b)}).nextWhole()
		require.Error(t, err, "byte %d", i)
	}
}

// FuzzRequest checks that a request with any arguments gets a reply, and leaves the owner running.
func FuzzRequest(f *testing.F) {
	for op := OpLookup; op < numOps; op++ {
		for _, ino := range []meta.Ino{meta.Root, meta.Root + 1, 99} {
			r := sampleRequest()
			r.Op, r.Ino, r.ToIno, r.Offset = op, ino, ino, 1<<64-1
			f.Add(r.appendHead(nil), r.Data)
		}
	}
	f.Fuzz(func(t *testing.T, head, data []byte) {
		r, err := decodeRequest(head)
		if err != nil || r.Op == opAttach || len(head) > maxHead/2 {
			return
		}
		r.Data = data[:min(len(data), MaxData)]
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1)
			p := w.addPod("pod")
			p.create("a", syscall.S_IFREG)
			p.do(*r)
			require.NoError(t, w.owner().server.ctx.Err())
		})
	})
}
