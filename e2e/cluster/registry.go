package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/remora-storage/remora/e2e/cluster/variant"
)

// startRegistry starts Debian's docker-registry, with the API server's certificate. In the strict
// cluster, it admits only one user.
func (c cluster) startRegistry(ctx context.Context) error {
	if c.alive("registry") {
		return nil
	}
	password := rand.Text()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		return err
	}
	address, config := c.net().Registry(), c.path("registry", "config.yaml")
	auth := ""
	if c.variant.Strict {
		auth = fmt.Sprintf("auth: {htpasswd: {realm: remora, path: %q}}", c.path("registry", "htpasswd"))
	}
	err = errors.Join(os.MkdirAll(c.path("registry"), 0o700),
		os.WriteFile(c.path("registry", "htpasswd"), fmt.Appendf(nil, "remora:%s\n", hash), 0o600),
		os.WriteFile(variant.RegistryAuth(c.dir), fmt.Appendf(nil, `{"auths": {%q: {"auth": %q}}}`,
			address, base64.StdEncoding.EncodeToString([]byte("remora:"+password))), 0o600),
		os.WriteFile(config, fmt.Appendf(nil, `version: 0.1
storage: {filesystem: {rootdirectory: %q}}
%s
http: {addr: %q, tls: {certificate: %q, key: %q}}
`, c.path("registry", "data"), auth, address,
			c.path("pki", "apiserver.crt"), c.path("pki", "apiserver.key")), 0o600))
	if err != nil {
		return err
	}
	if err := c.daemon("registry", "docker-registry", "serve", config); err != nil {
		return fmt.Errorf("%w; fix: run hack/scripts/need strict", err)
	}
	return until(ctx, time.Minute, func() bool {
		conn, err := net.DialTimeout("tcp", address, time.Second)
		return err == nil && conn.Close() == nil
	})
}
