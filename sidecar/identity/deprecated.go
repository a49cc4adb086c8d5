// Package identity keeps the former import path of internal/identity working.
//
// Deprecated: this package only contains aliases.
package identity

import "github.com/remora-storage/remora/internal/identity"

type (
	Access      = identity.Access
	CA          = identity.CA
	Credentials = identity.Credentials
	Files       = identity.Files
	FilesConfig = identity.FilesConfig
	Handed      = identity.Handed
	Identity    = identity.Identity
)

const (
	Validity = identity.Validity
)

var (
	FromCertificate = identity.FromCertificate
	NodeOf          = identity.NodeOf
	Open            = identity.Open
	OpenCA          = identity.OpenCA
	OpenNodeCA      = identity.OpenNodeCA
	Parse           = identity.Parse
	ParseRoots      = identity.ParseRoots
	Write           = identity.Write
)
