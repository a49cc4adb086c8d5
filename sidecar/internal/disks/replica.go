package disks

import (
	"errors"
	"fmt"
	"io"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/cachefs/diskdir"
)

// CreateReplica durably creates an empty replica of a volume.
func (d *Directory) CreateReplica(o *v1alpha1.Volume, witness bool, rand io.Reader) (*diskdir.Replica, error) {
	id, err := diskdir.NewID(rand)
	if err != nil {
		return nil, err
	}
	group, err := diskdir.ParseID(o.Group)
	if err != nil {
		return nil, fmt.Errorf("invalid replica group ID in the Volume object: %w", err)
	}
	return d.Dir.CreateReplica(diskdir.ReplicaInfo{
		Replica: id, Group: group, VolumeUID: o.UID, Volume: o.Name, Witness: witness})
}

// OpenReplica opens a replica and verifies that its superblock matches the Volume object.
func (d *Directory) OpenReplica(o *v1alpha1.Volume, id diskdir.ID, witness bool) (*diskdir.Replica, error) {
	replica, err := d.Dir.OpenReplica(id)
	if err != nil {
		return nil, fmt.Errorf(
			"cannot open the replica of an existing volume: %w; refusing to replace it with an empty one", err)
	}
	switch info := replica.Info(); {
	case info.VolumeUID != o.UID || info.Group.String() != o.Group:
		err = fmt.Errorf("replica %s belongs to volume %s (%s), not to %s (%s)",
			id, info.Volume, info.VolumeUID, o.Name, o.UID)
	case info.Witness != witness:
		err = fmt.Errorf("replica %s: the superblock (witness: %v) does not match "+
			"the Volume object (witness: %v)", id, info.Witness, witness)
	default:
		return replica, nil
	}
	return nil, errors.Join(err, replica.Close())
}
