package wire

import (
	"github.com/remora-storage/remora/internal/replication/members"
)

// reportBytes is the length of an encoded report.
const reportBytes = 33

// EncodeReport encodes the body of a FrameReport. The fields of a witness and those of a full
// replica share the same bytes.
func EncodeReport(r members.Report) []byte {
	b := make([]byte, 1, reportBytes)
	if r.Witness {
		b[0] = 1
	} else if r.Bytes = int64(r.Applied); r.Complete {
		r.Limit = 1
	}
	b = le.AppendUint64(le.AppendUint64(b, r.Index), uint64(r.Bytes))
	return le.AppendUint64(le.AppendUint64(b, uint64(r.Limit)), r.Laggard)
}

// DecodeReport decodes the body of a FrameReport.
func DecodeReport(b []byte) (members.Report, error) {
	if len(b) != reportBytes || b[0] > 1 {
		return members.Report{}, malformed("invalid member report of %d bytes", len(b))
	}
	r := members.Report{Witness: b[0] == 1, Index: le.Uint64(b[1:])}
	if r.Witness {
		r.Bytes, r.Limit, r.Laggard = int64(le.Uint64(b[9:])), int64(le.Uint64(b[17:])), le.Uint64(b[25:])
	} else {
		r.Applied, r.Complete = le.Uint64(b[9:]), le.Uint64(b[17:]) == 1
	}
	return r, nil
}
