package copies

import (
	"bufio"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/remora-storage/remora/cluster/node/ledger"
	"github.com/remora-storage/remora/internal/identity"
	"github.com/remora-storage/remora/internal/podsocket"
	"github.com/remora-storage/remora/sidecar/session/holder"
)

// KeeperGID is the group that keepers run as. Access to the tenants' directories and the keeper
// socket is granted by group, because the keepers' user is also the host's user nobody.
const KeeperGID = 59442

// keeperState is what the plugin knows about the node's keeper.
type keeperState struct {
	address  string
	lastSeen time.Time
	handlers map[string]*Handler // by tenant; "" is the keeper's parent process
}

// maxRequest limits the size of a keeper's request, which may report on thousands of replicas.
const maxRequest = 8 << 20

// serveKeepers serves the keeper socket until ctx is canceled.
func (s *Service) serveKeepers(ctx context.Context) error {
	secret, err := s.keeperSecret()
	if err != nil {
		return fmt.Errorf("set up the keeper's secret: %w", err)
	}
	socket := filepath.Join(s.cfg.Root, podsocket.KeeperSocket)
	l, err := holder.Listen(socket)
	if err != nil {
		return err
	}
	defer l.Close()
	if err := shareWithKeeper(socket, 0o660); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var answering sync.WaitGroup
	defer answering.Wait()
	for {
		conn, err := l.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("accept on the keeper socket: %w", err)
		}
		answering.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			if err := s.handleKeeper(ctx, conn, secret); errors.Is(err, podsocket.ErrRefused) {
				s.cfg.Logger.Warn("refused a keeper's request", "err", err)
			}
		})
	}
}

func shareWithKeeper(path string, mode os.FileMode) error {
	return errors.Join(os.Lchown(path, 0, KeeperGID), os.Chmod(path, mode))
}

// keeperSecret returns the secret from which keeper tokens are derived, and generates it on first
// use.
func (s *Service) keeperSecret() ([]byte, error) {
	dir, file := filepath.Join(s.cfg.Root, podsocket.KeeperDir), filepath.Join(s.cfg.Root, podsocket.KeeperSecret)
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

// handleKeeper authenticates and handles the single request on a connection.
func (s *Service) handleKeeper(ctx context.Context, conn net.Conn, secret []byte) error {
	if err := conn.SetDeadline(time.Now().Add(2 * longestWatch)); err != nil {
		return err
	}
	line, err := bufio.NewReader(io.LimitReader(conn, maxRequest)).ReadBytes('\n')
	if err != nil {
		return err
	}
	var from struct {
		Op string
		podsocket.Keeper
	}
	if err := json.Unmarshal(line, &from); err != nil {
		return err
	}
	if !hmac.Equal([]byte(from.Token), []byte(podsocket.KeeperToken(secret, from.Tenant))) {
		return fmt.Errorf("%w: invalid keeper token for tenant %q", podsocket.ErrRefused, from.Tenant)
	}
	answer, err := podsocket.Dispatch(ctx, s.keeperHandler(from.Keeper), from.Op, line)
	if err != nil {
		return err
	}
	return json.NewEncoder(conn).Encode(answer)
}

func (s *Service) keeperHandler(k podsocket.Keeper) *Handler {
	s.mu.Lock()
	defer s.mu.Unlock()
	if k.Tenant == "" {
		s.keeper.address, s.keeper.lastSeen = k.Address, time.Now()
		wake(s.republish)
	}
	if s.keeper.handlers[k.Tenant] == nil {
		s.keeper.handlers[k.Tenant] = &Handler{s: s, self: identity.Identity{Tenant: k.Tenant, Pod: "keeper", Keeper: true},
			about: func(context.Context) (podsocket.Pod, error) {
				return podsocket.Pod{KeepFree: s.cfg.KeepFree()}, nil
			}}
	}
	return s.keeper.handlers[k.Tenant]
}
