package seal

import (
	"bytes"
	"fmt"

	"github.com/remora-storage/remora/cachefs/meta"
	"github.com/remora-storage/remora/cachefs/record"
)

// LearnFrom registers the salt of a new incarnation from its Owner record. It ignores other
// records.
func (k *Keys) LearnFrom(r *record.Record) error {
	if r.Kind != record.Owner || k == nil {
		return nil
	}
	for _, m := range r.Muts {
		if bytes.Equal(m.Key, meta.SaltKey(uint32(r.Name.Incarnation))) && len(m.Value) == 8+SaltSize {
			return k.Learn(r.Name.Incarnation, m.Value[8:])
		}
	}
	return fmt.Errorf("owner record %v has no encryption salt", r.Name)
}
