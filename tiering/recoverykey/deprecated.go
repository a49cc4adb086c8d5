// Package recoverykey keeps the former import path of internal/recoverykey working.
//
// Deprecated: this package only contains aliases.
package recoverykey

import "github.com/remora-storage/remora/internal/recoverykey"

type (
	Private = recoverykey.Private
	Public  = recoverykey.Public
)

const (
	Secret = recoverykey.Secret
)

var (
	Generate     = recoverykey.Generate
	IsPrivate    = recoverykey.IsPrivate
	ParsePrivate = recoverykey.ParsePrivate
	ParsePublic  = recoverykey.ParsePublic
	UnwrapAny    = recoverykey.UnwrapAny
)
