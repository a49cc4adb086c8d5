//go:build kube

package kube

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/rpc"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/e2e/internal/ledger"
)

// This file holds the clients of the chaos test. They run outside the cluster, one per workload.

const (
	// chaosBlocks is the number of blocks that a client writes: 24 MiB of a file, or as many rows.
	chaosBlocks = 6144
	// chaosPause is the default delay between two writes of a client.
	chaosPause = 250 * time.Millisecond
	blocksPort = "7000"
)

// errIO marks a failure that the application got from its volume, as opposed to a lost connection.
var errIO = errors.New("I/O error in the application")

// errCorrupt marks data that the application itself has found to be corrupt.
var errCorrupt = errors.New("corrupt data")

// connection is a connection to an application that stores stamped blocks.
type connection interface {
	// write returns nil only if the application has reported the write as durable.
	write(context.Context, ledger.Write) error
	read(context.Context) ([]ledger.Seq, error)
	close()
}

// ledgerClient writes to a workload, and checks all of its data on every new connection.
type ledgerClient struct {
	c       *chaos
	w       *workload
	random  *rand.Rand
	filled  int          // number of blocks that the first pass has written
	recheck atomic.Bool  // asks for a check of all data
	checked atomic.Bool  // the data was checked and then written to, since the last recheck
	wroteAt atomic.Int64 // when the last write was acknowledged, in Unix nanoseconds
	lastErr atomic.Value // the text and time of the latest error
}

func (l *ledgerClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		p := l.c.podOf(l.w)
		err := l.session(ctx, p)
		l.checked.Store(false)
		l.lastErr.Store(fmt.Sprintf("%v (at %s)", err, time.Now().Format(time.TimeOnly)))
		switch {
		case errors.Is(err, errCorrupt):
			l.c.violate(fmt.Errorf("%s: %w", l.w, err))
			return
		case errors.Is(err, errIO) && !l.c.excuses.cover(p):
			l.c.violate(fmt.Errorf("%s, although the pod's node has not failed: %w", l.w, err))
		}
		pause(ctx, time.Second)
	}
}

// session connects to a pod of the workload, which may be nil, and writes until the first error.
func (l *ledgerClient) session(ctx context.Context, p *corev1.Pod) error {
	if p == nil || p.Status.PodIP == "" {
		return errors.New("no pod is running")
	}
	dial := dialBlocks
	if l.w.postgres {
		dial = dialPostgres
	}
	limited, cancel := context.WithTimeout(ctx, 10*time.Second)
	conn, err := dial(limited, p)
	cancel()
	if err != nil {
		return err
	}
	defer conn.close()
	for first := true; pause(ctx, l.c.writeEvery); first = false {
		check := l.recheck.Swap(false) || first
		if check {
			if err := l.check(ctx, conn); err != nil {
				return fmt.Errorf("pod %s on %s: %w", p.Name, p.Spec.NodeName, err)
			}
		}
		if err := l.write(ctx, conn); err != nil {
			return fmt.Errorf("pod %s on %s: %w", p.Name, p.Spec.NodeName, err)
		}
		if check {
			l.checked.Store(true)
		}
	}
	return ctx.Err()
}

func (l *ledgerClient) check(ctx context.Context, conn connection) error {
	ctx, cancel := context.WithTimeout(ctx, 90*time.Second)
	defer cancel()
	stamps, err := conn.read(ctx)
	if err != nil {
		return err
	}
	if err := l.w.history.Check(stamps); err != nil {
		return fmt.Errorf("%w: %w", errCorrupt, err)
	}
	l.c.checks.Add(1)
	return nil
}

// write first fills the volume. After that, most writes are small, and some are large enough to
// bypass the journal.
func (l *ledgerClient) write(ctx context.Context, conn connection) error {
	w := ledger.Write{Seq: ledger.Seq(l.c.writes.Add(1)), Count: 1}
	if l.random.IntN(20) == 0 {
		w.Count += l.random.IntN(64)
	}
	w.First = l.random.IntN(chaosBlocks - w.Count + 1)
	if l.filled < chaosBlocks {
		w.First, w.Count = l.filled, 256
		l.filled += w.Count
	}
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	l.w.history.Begin(w)
	if err := conn.write(ctx, w); err != nil {
		return err
	}
	l.w.history.Acknowledge()
	l.c.acknowledged.Add(1)
	l.wroteAt.Store(time.Now().UnixNano())
	return nil
}

// pause waits for d, and reports whether ctx is still valid.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

// blocksConnection is a connection to `tools blocks`.
type blocksConnection struct{ client *rpc.Client }

func dialBlocks(ctx context.Context, p *corev1.Pod) (connection, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(p.Status.PodIP, blocksPort))
	if err != nil {
		return nil, err
	}
	b := blocksConnection{rpc.NewClient(conn)}
	var uid string
	err = b.await(ctx, b.client.Go("Blocks.Pod", struct{}{}, &uid, nil))
	return identified(b, p, uid, err)
}

// identified returns conn if it leads to the pod p, and closes it otherwise.
func identified(conn connection, p *corev1.Pod, uid string, err error) (connection, error) {
	if err == nil && uid != string(p.UID) {
		err = fmt.Errorf("another pod has the address of %s", p.Name)
	}
	if err != nil {
		conn.close()
		return nil, err
	}
	return conn, nil
}

func (b blocksConnection) await(ctx context.Context, call *rpc.Call) error {
	stop := context.AfterFunc(ctx, b.close)
	defer stop()
	<-call.Done
	if errors.As(call.Error, new(rpc.ServerError)) {
		return fmt.Errorf("%w: %w", errIO, call.Error)
	}
	return call.Error
}

func (b blocksConnection) write(ctx context.Context, w ledger.Write) error {
	return b.await(ctx, b.client.Go("Blocks.Write", w, &struct{}{}, nil))
}

func (b blocksConnection) read(ctx context.Context) (stamps []ledger.Seq, err error) {
	err = b.await(ctx, b.client.Go("Blocks.Read", chaosBlocks, &stamps, nil))
	return stamps, err
}

func (b blocksConnection) close() { _ = b.client.Close() }

// postgresConnection stores each block as a row.
type postgresConnection struct{ conn *pgx.Conn }

func dialPostgres(ctx context.Context, p *corev1.Pod) (connection, error) {
	conn, err := pgx.Connect(ctx, "postgres://app@"+p.Status.PodIP+":5432/postgres?sslmode=disable")
	if err != nil {
		return nil, err
	}
	var uid string
	err = conn.QueryRow(ctx, "show cluster_name").Scan(&uid)
	return identified(postgresConnection{conn}, p, uid, err)
}

func (p postgresConnection) write(ctx context.Context, w ledger.Write) error {
	_, err := p.conn.Exec(ctx, `insert into blocks select n, $1, repeat(md5(random()::text), 16)
from generate_series($2::int, $3::int) n on conflict (n) do update set seq = excluded.seq, pad = excluded.pad`,
		int64(w.Seq), w.First, w.First+w.Count-1)
	return classify(err)
}

// read also lets PostgreSQL check the table and its index.
func (p postgresConnection) read(ctx context.Context) ([]ledger.Seq, error) {
	_, err := p.conn.Exec(ctx, `create extension if not exists amcheck;
create table if not exists blocks (n int primary key, seq bigint, pad text);
select bt_index_check('blocks_pkey', true)`)
	if err != nil {
		return nil, classify(err)
	}
	var faults int
	if err := p.conn.QueryRow(ctx, "select count(*) from verify_heapam('blocks')").Scan(&faults); err != nil {
		return nil, classify(err)
	}
	if faults > 0 {
		return nil, fmt.Errorf("%w: verify_heapam reports %d faults", errCorrupt, faults)
	}
	stamps := make([]ledger.Seq, chaosBlocks)
	var n, seq int64
	rows, _ := p.conn.Query(ctx, "select n, seq from blocks") // ForEachRow returns the error
	_, err = pgx.ForEachRow(rows, []any{&n, &seq}, func() error {
		stamps[n] = ledger.Seq(seq)
		return nil
	})
	return stamps, classify(err)
}

func (p postgresConnection) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = p.conn.Close(ctx)
}

// classify marks an error of PostgreSQL by its SQLSTATE.
func classify(err error) error {
	var server *pgconn.PgError
	if !errors.As(err, &server) {
		return err
	}
	switch server.Code {
	case "XX001", "XX002": // data_corrupted, index_corrupted
		return fmt.Errorf("%w: %w", errCorrupt, err)
	case "58030", "53100": // io_error, disk_full
		return fmt.Errorf("%w: %w", errIO, err)
	}
	return err
}
