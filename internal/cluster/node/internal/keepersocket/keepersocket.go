// Package keepersocket serves the socket on which a node's keeper processes call the node plugin, and
// authenticates each request by its token. The protocol is that of package podsocket.
package keepersocket

import (
	"bufio"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/remora-storage/remora/internal/cluster/node/ledger"
	"github.com/remora-storage/remora/sidecar/podsocket"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// GID is the group that keepers run as. Access to the tenants' directories and the keeper
// socket is granted by group, because the keepers' user is also the host's user nobody.
const GID = 59442

// maxRequest limits the size of a keeper's request, which may report on thousands of replicas.
const maxRequest = 8 << 20

// Server serves the keeper socket. All fields are required.
type Server struct {
	Root    string        // the data directory
	Timeout time.Duration // limits one request, including a watch
	// HandlerFor returns the handler for an authenticated caller.
	HandlerFor func(podsocket.Keeper) podsocket.Handler
	Logger     *slog.Logger
}

// Serve serves the keeper socket until ctx is canceled.
func (s Server) Serve(ctx context.Context) error {
	secret, err := s.secret()
	if err != nil {
		return fmt.Errorf("set up the keeper's secret: %w", err)
	}
	socket := filepath.Join(s.Root, podsocket.KeeperSocket)
	l, err := holder.Listen(socket)
	if err != nil {
		return err
	}
	defer l.Close()
	if err := shareWithKeeper(socket, 0o660); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for {
		conn, err := l.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("accept on the keeper socket: %w", err)
		}
		handlers.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			err := s.handle(ctx, conn, secret)
			if errors.Is(err, podsocket.ErrRefused) {
				s.Logger.Warn("refused a keeper's request", "err", err)
			}
		})
	}
}

func shareWithKeeper(path string, mode os.FileMode) error {
	return errors.Join(os.Lchown(path, 0, GID), os.Chmod(path, mode))
}

// secret returns the secret from which keeper tokens are derived, and generates it on first
// use.
func (s Server) secret() ([]byte, error) {
	dir, file := filepath.Join(s.Root, podsocket.KeeperDir), filepath.Join(s.Root, podsocket.KeeperSecret)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if _, err := os.Stat(file); errors.Is(err, os.ErrNotExist) {
		if err := ledger.WriteFile(file, rand.Text()); err != nil {
			return nil, err
		}
	}
	if err := errors.Join(shareWithKeeper(file, 0o640), shareWithKeeper(dir, 0o710)); err != nil {
		return nil, err
	}
	return os.ReadFile(file)
}

// handle authenticates and handles the single request on a connection.
func (s Server) handle(ctx context.Context, conn net.Conn, secret []byte) error {
	if err := conn.SetDeadline(time.Now().Add(s.Timeout)); err != nil {
		return err
	}
	line, err := bufio.NewReader(io.LimitReader(conn, maxRequest)).ReadBytes('\n')
	if err != nil {
		return err
	}
	var from podsocket.Envelope
	if err := json.Unmarshal(line, &from); err != nil {
		return err
	}
	if !hmac.Equal([]byte(from.Token), []byte(podsocket.KeeperToken(secret, from.Tenant))) {
		return fmt.Errorf("%w: invalid keeper token for tenant %q", podsocket.ErrRefused, from.Tenant)
	}
	response, err := podsocket.Dispatch(ctx, s.HandlerFor(from.Keeper), string(from.Op), line)
	if err != nil {
		return err
	}
	return json.NewEncoder(conn).Encode(response)
}
