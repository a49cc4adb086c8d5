package cachefs

import (
	"bytes"
	"cmp"
	"strings"

	"github.com/remora-storage/remora/cachefs/meta"
)

// One comparison reads at most this much of each side, so that its differences fit in a record.
const (
	windowKeys  = chunksPerRecord / 2
	windowBytes = 256 << 10
)

// difference is a key whose value differs from the target. A nil value means that the key is missing.
type difference struct{ key, have, want []byte }

type keyValue struct{ key, value []byte }

// window holds the first keys of a range.
type window struct {
	pairs []keyValue
	bytes int
	end   []byte // the first key that did not fit, or nil
}

// add reports whether the window can take more keys.
func (w *window) add(key, value []byte) bool {
	if len(w.pairs) == windowKeys || w.bytes >= windowBytes {
		w.end = bytes.Clone(key)
		return false
	}
	w.bytes += len(key) + len(value)
	w.pairs = append(w.pairs, keyValue{bytes.Clone(key), append([]byte{}, value...)})
	return true
}

// compare returns the first differences in [lower, upper), and the key at which to continue. That key is
// nil at the end of the range.
func (r *revert) compare(lower, upper []byte) (all []difference, next []byte, err error) {
	var have, want window
	r.fs.mu.RLock()
	err = r.fs.view.scan(lower, upper, func(key, value []byte) (bool, error) {
		return isKeptKey(key) || have.add(key, value), nil
	})
	r.fs.mu.RUnlock()
	if err != nil {
		return nil, nil, err
	}
	if have.end != nil {
		upper = have.end
	}
	err = ignoreStop(r.to.Scan(lower, upper, func(key, value []byte) error {
		if isKeptKey(key) || strings.HasPrefix(rootAttribute(key), clientPrefix) || want.add(key, value) {
			return nil
		}
		return errStop
	}))
	if next = have.end; want.end != nil {
		next = want.end
	}
	return merge(have.pairs, want.pairs, next), next, err
}

// merge compares two sorted lists up to the key end, which may be nil.
func merge(have, want []keyValue, end []byte) (all []difference) {
	for len(have)+len(want) > 0 {
		var d difference
		order := cmp.Compare(len(want), len(have)) // decides only if one of them is empty
		if len(have) > 0 && len(want) > 0 {
			order = bytes.Compare(have[0].key, want[0].key)
		}
		if order <= 0 {
			d.key, d.have, have = have[0].key, have[0].value, have[1:]
		}
		if order >= 0 {
			d.key, d.want, want = want[0].key, want[0].value, want[1:]
		}
		if end != nil && bytes.Compare(d.key, end) >= 0 {
			break
		} else if order != 0 || !bytes.Equal(d.have, d.want) {
			all = append(all, d)
		}
	}
	return all
}

// rootAttribute returns the name in the key of an attribute of the root directory, or "".
func rootAttribute(key []byte) string {
	if name, ok := bytes.CutPrefix(key, meta.XattrKey(meta.Root, "")); ok {
		return string(name)
	}
	return ""
}

func isKeptKey(key []byte) bool { return outlastsRevert(rootAttribute(key)) }

// outlastsRevert reports whether a revert neither copies nor removes an attribute of the root.
func outlastsRevert(name string) bool {
	return name == meta.XattrRevert || name == meta.XattrReverted || name == xattrSuperseded
}

// successor returns the smallest key that is greater than key.
func successor(key []byte) []byte { return append(bytes.Clone(key), 0) }
