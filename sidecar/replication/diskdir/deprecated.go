// Package diskdir keeps the former import path of cachefs/diskdir working.
//
// Deprecated: import cachefs/diskdir instead.
package diskdir

import "github.com/remora-storage/remora/cachefs/diskdir"

type (
	Dir          = diskdir.Dir
	DiskInfo     = diskdir.DiskInfo
	GroupState   = diskdir.GroupState
	ID           = diskdir.ID
	NotOursError = diskdir.NotOursError
	Replica      = diskdir.Replica
	ReplicaInfo  = diskdir.ReplicaInfo
	ReplicaState = diskdir.ReplicaState
	Super        = diskdir.Super
	SuperCopy    = diskdir.SuperCopy
	SuperKind    = diskdir.SuperKind
)

const (
	DiskSuper     = diskdir.DiskSuper
	FormatVersion = diskdir.FormatVersion
	NoSuper       = diskdir.NoSuper
	ReplicaSuper  = diskdir.ReplicaSuper
)

var (
	ArenaPath    = diskdir.ArenaPath
	ErrInUse     = diskdir.ErrInUse
	InspectSuper = diskdir.InspectSuper
	IsRetired    = diskdir.IsRetired
	NewID        = diskdir.NewID
	Open         = diskdir.Open
	ParseID      = diskdir.ParseID
)
