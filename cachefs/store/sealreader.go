package store

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/remora-storage/remora/cachefs/record"
	"github.com/remora-storage/remora/cachefs/store/internal/sealfile"
)

// sealReader reads the blobs of a Snapshot. It is fastest if they are read in ascending order.
type sealReader struct {
	db                  *metaDB
	residencies, groups *pebble.Iterator
}

// sealReader returns a reader that the caller must close.
func (n *Snapshot) sealReader() (*sealReader, error) {
	keys := func(prefix byte) (*pebble.Iterator, error) {
		return n.db.NewIter(&pebble.IterOptions{LowerBound: []byte{prefix}, UpperBound: []byte{prefix + 1}})
	}
	residencies, err := keys(residencyPrefix)
	if err != nil {
		return nil, n.s.db.checkReadError(err)
	}
	groups, err := keys(sealPrefix)
	if err != nil {
		return nil, errors.Join(n.s.db.checkReadError(err), residencies.Close())
	}
	return &sealReader{n.s.db, residencies, groups}, nil
}

// blob returns a blob with all its seals. It is empty if the replica has no part of the blob.
func (r *sealReader) blob(id record.BlobID) (_ *blob, err error) {
	b, key := new(blob), residencyKey(id)
	if !r.residencies.SeekGE(key) || !bytes.Equal(r.residencies.Key(), key) {
		return b, r.db.checkReadError(r.residencies.Error())
	}
	if b.residency, err = decodeResidency(r.residencies.Value()); err != nil {
		return nil, err
	}
	if err := r.db.seals.Read(b.location(id), b.filed, sealfile.AllGroups, &b.seals); err != nil {
		return nil, r.db.checkSealError(err)
	}
	if b.filed.Groups == sealfile.AllGroups {
		return b, nil
	}
	decode := decodeSealsTo(&b.seals)
	for ok := r.groups.SeekGE(sealKey(id, 0)); ok && keyBlob(r.groups.Key()) == id; ok = r.groups.Next() {
		if err := decode(r.groups.Key(), r.groups.Value()); err != nil {
			return nil, err
		}
	}
	return b, r.db.checkReadError(r.groups.Error())
}

func (r *sealReader) close() error { return errors.Join(r.residencies.Close(), r.groups.Close()) }
