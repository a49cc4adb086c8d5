package dev

import (
	"slices"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/identity"
)

// issuer issues the TLS certificates of sidecars and keepers from dev mode's own CA in DIR/ca.
type issuer struct {
	l  layout
	ca *identity.CA

	mu     sync.Mutex
	issued map[string]issued // keyed by title
}

type issued struct {
	volumes []string
	at      time.Time
}

// renewAfter is the age at which an unchanged certificate is reissued, with a third of its validity
// left.
const renewAfter = 2 * identity.Validity / 3

func newIssuer(l layout) (*issuer, error) {
	ca, err := identity.OpenCA(l.ca(), nil)
	if err != nil {
		return nil, err
	}
	return &issuer{l: l, ca: ca, issued: map[string]issued{}}, nil
}

// issue writes a process's certificate if it is missing, due for renewal, or lists other volumes.
// The process reloads the certificate automatically.
func (i *issuer) issue(title, namespace, pod string, volumes []string) error {
	slices.Sort(volumes)
	volumes = slices.Compact(volumes)
	i.mu.Lock()
	defer i.mu.Unlock()
	if had, ok := i.issued[title]; ok && slices.Equal(had.volumes, volumes) && time.Since(had.at) < renewAfter {
		return nil
	}
	c, err := i.ca.Issue(identity.Identity{Tenant: namespace, Pod: pod, Volumes: volumes}, 0)
	if err != nil {
		return err
	}
	if err := identity.Write(i.l.identity(title), c); err != nil {
		return err
	}
	i.issued[title] = issued{volumes, time.Now()}
	return nil
}
