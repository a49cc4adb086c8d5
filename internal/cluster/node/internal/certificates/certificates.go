// Package certificates issues and renews the TLS certificates of a node's processes.
package certificates

import (
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/identity"
)

// Certificates are valid for a day, and are renewed after a third of that time.
const (
	validity   = 24 * time.Hour
	renewAfter = validity / 3
)

// Cache holds the certificate of one process. Its zero value is empty, and it is safe for concurrent use.
type Cache struct {
	mu     sync.Mutex
	pem    string
	issued time.Time // wall-clock time, because certificate validity uses the wall clock
}

// Get returns the certificate and its private key as PEM. It issues one for id if the Cache is empty or
// its certificate is due for renewal.
func (c *Cache) Get(ca *identity.CA, id identity.Identity) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	age := time.Since(c.issued)
	if age >= 0 && age < renewAfter {
		return c.pem, nil
	}
	credentials, err := ca.Issue(id, validity)
	if err != nil {
		return c.pem, err
	}
	c.pem, err = credentials.PEM()
	if err != nil {
		return c.pem, err
	}
	c.issued = time.Now().Round(0)
	return c.pem, nil
}
