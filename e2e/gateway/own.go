package gateway

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/remora-storage/remora/disk"
	"github.com/remora-storage/remora/tiering/bucket/dir"
	"github.com/remora-storage/remora/tiering/bucket/server"
)

// The servers cannot read each other's files, so each has its own subdirectory of Config.Dir.
const (
	ownDir     = "local"
	versityDir = "objects"
)

// usesOwnServer reports whether the directory is for Remora's own server.
func (c Config) usesOwnServer() bool {
	has := func(name string) bool {
		_, err := os.Lstat(filepath.Join(c.Dir, name))
		return !errors.Is(err, os.ErrNotExist)
	}
	return has(ownDir) || c.PreferOwn && !has(versityDir)
}

// openOwn locks the directory and chooses an address. If another gateway already serves the
// directory, it adopts the address of that server instead.
func (g *Gateway) openOwn() (err error) {
	if g.store, err = dir.Open(disk.OS, filepath.Join(g.cfg.Dir, ownDir)); err == nil {
		return g.chooseAddress()
	}
	address, _ := os.ReadFile(filepath.Join(g.cfg.Dir, addressFile)) // without it, the dial fails
	c, errDial := net.DialTimeout("tcp", string(address), 5*time.Second)
	if errDial != nil {
		return err
	}
	g.address, g.stop = string(address), func() {}
	return c.Close()
}

// ServeOwn starts Remora's own server in this process, and takes the place of Serve if g.Own is
// set. The server accepts requests until Close is called. ServeOwn does nothing if another gateway
// serves the directory.
func (g *Gateway) ServeOwn() error {
	if g.store == nil {
		return nil
	}
	defer g.reserved.Close()
	l, err := net.Listen("tcp", g.address)
	if err != nil {
		return errors.Join(err, g.store.Close())
	}
	s := &http.Server{ReadHeaderTimeout: 30 * time.Second, Handler: &server.Handler{
		Store: g.store, Bucket: g.cfg.Bucket, Credentials: server.Credentials{AccessKey: g.access, SecretKey: g.secret},
		Observe: func(*http.Request) func(error) { return func(error) {} }, // clients report the errors
	}}
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) })
	g.stop = func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		if s.Shutdown(ctx) != nil {
			_ = s.Close() // every acknowledged write is already synced
		}
		serving.Wait()
		_ = g.store.Close() // only releases the lock
	}
	return nil
}
