// Package copies keeps the former import path of cluster/node/internal/replicas working.
//
// Deprecated: this package only contains aliases.
package copies

import (
	"github.com/remora-storage/remora/cluster/node/internal/keepersocket"
	"github.com/remora-storage/remora/cluster/node/internal/replicas"
)

type (
	API       = replicas.API
	Config    = replicas.Config
	Dir       = replicas.Dir
	Disks     = replicas.Disks
	Handler   = replicas.Handler
	Pod       = replicas.Pod
	PodVolume = replicas.PodVolume
	Pods      = replicas.Pods
	Service   = replicas.Service
)

const (
	KeeperGID = keepersocket.GID
	PodGrace  = replicas.PodGrace
)

var Open = replicas.Open
