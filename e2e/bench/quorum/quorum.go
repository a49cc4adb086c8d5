// Package quorum shows the minimum cost of three-way synchronous replication on the current
// machine. Three processes, connected by mutual TLS 1.3, append the same records to log files and
// call fdatasync. There is no file system, Raft, encryption at rest, checksum or recovery. `make
// bench BENCH='-against bare'` compares a volume with this baseline.
//
// The owner (Run) writes one log itself and starts the two replicas (Replica) as child processes. A
// record is committed once it is durable in the owner's log and in at least one other log. The
// owner's log is required because two replicas on tmpfs would otherwise form a quorum that waits
// for no disk, which would make the result meaningless.
//
// In each process, the records that arrive during one fdatasync share the next fdatasync. The owner
// sends records without waiting for its own fdatasync.
package quorum

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Args configures one measurement.
type Args struct {
	Dir      string        // directory for the owner's log and the certificate
	Peers    [2]string     // directories for the two replicas' logs
	LogBytes int64         // size of each log, which is overwritten cyclically
	Alone    bool          // write only the owner's log, as a baseline without replication
	Depth    int           // number of records in flight
	Size     int           // record size in bytes
	For      time.Duration // duration of the measurement
}

// Result holds the results of one measurement.
type Result struct {
	Records    int
	PerSecond  float64
	P50, P99   time.Duration // latency from submitting a record until it is committed
	OwnerCPU   time.Duration // total CPU time of the owner
	ReplicaCPU time.Duration // total CPU time of both replicas
}

// header is the size of the record number, which starts each record and forms each acknowledgment.
const header = 8

// owner is the state of the process that produces the records.
type owner struct {
	log   *logFile
	alone bool

	mu      sync.Mutex // guards the fields below
	changed *sync.Cond
	next    uint64    // number of the next record, starting at 1
	own     []byte    // records queued for the owner's log
	out     [2][]byte // records queued for each replica
	has     [3]uint64 // last durable record of each log; index 0 is the owner's
	ended   error
}

// Run starts two replicas, keeps args.Depth records in flight and returns the measurements. command
// must return a command that calls Replica with the given arguments. Run uses that command's
// standard input and output.
func Run(ctx context.Context, args Args, command func(ReplicaArgs) *exec.Cmd) (result Result, err error) {
	pem := filepath.Join(args.Dir, "quorum.pem")
	config, err := makeCertificate(pem)
	if err != nil {
		return result, err
	}
	o := &owner{next: 1, alone: args.Alone}
	o.changed = sync.NewCond(&o.mu)
	if o.log, err = openLog(args.Dir, args.LogBytes); err != nil {
		return result, err
	}
	defer o.log.close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	replicas := [2]*replicaProcess{}
	defer func() {
		for _, r := range replicas {
			if r != nil {
				err = errors.Join(err, r.close(&result))
			}
		}
		cancel()
		o.end(context.Canceled)
		wg.Wait()
	}()
	for i := range replicas {
		if args.Alone {
			break
		}
		if replicas[i], err = startReplica(ctx, command(ReplicaArgs{args.Peers[i], pem, args.LogBytes}), config); err != nil {
			return result, err
		}
		wg.Go(func() { o.end(o.send(i, replicas[i].conn)) })
		wg.Go(func() { o.end(o.receiveAcks(i, replicas[i].conn)) })
	}
	wg.Go(func() { o.end(o.sync()) })
	return result, o.measure(args, &result)
}

// measure keeps args.Depth records in flight for args.For and stores the measurements in result.
func (o *owner) measure(args Args, result *Result) error {
	var wg sync.WaitGroup
	took := make([][]time.Duration, args.Depth)
	errs := make([]error, args.Depth)
	cpu := ownCPU()
	start := time.Now()
	for i := range args.Depth {
		wg.Go(func() {
			body := make([]byte, args.Size)
			for errs[i] == nil && time.Since(start) < args.For {
				began := time.Now()
				errs[i] = o.append(body)
				took[i] = append(took[i], time.Since(began))
			}
		})
	}
	wg.Wait()
	elapsed := time.Since(start)
	all := slices.Sorted(slices.Values(slices.Concat(took...)))
	result.Records = len(all)
	result.PerSecond = float64(len(all)) / elapsed.Seconds()
	result.P50, result.P99 = all[len(all)/2], all[len(all)*99/100]
	result.OwnerCPU = ownCPU() - cpu
	return errors.Join(errs...)
}

// append submits a record and waits until the record is committed.
func (o *owner) append(body []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := o.next
	o.next++
	record := binary.LittleEndian.AppendUint64(make([]byte, 0, header+len(body)), n)
	record = append(record, body...)
	o.own = append(o.own, record...)
	for i := range o.out {
		if o.alone {
			break
		}
		o.out[i] = append(binary.LittleEndian.AppendUint32(o.out[i], uint32(len(record))), record...)
	}
	o.changed.Broadcast()
	for o.ended == nil && o.committed() < n {
		o.changed.Wait()
	}
	return o.ended
}

// committed returns the last record that is durable in the owner's log and, unless the owner runs
// alone, in at least one replica's log.
func (o *owner) committed() uint64 {
	if o.alone {
		return o.has[0]
	}
	return min(o.has[0], max(o.has[1], o.has[2]))
}

func (o *owner) end(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ended == nil && err != nil {
		o.ended = err
	}
	o.changed.Broadcast()
}

// take waits until the queue *b is not empty, swaps it with the empty buffer, and returns the
// queued bytes and the number of the last record.
func (o *owner) take(b *[]byte, empty []byte) (full []byte, last uint64, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(*b) == 0 && o.ended == nil {
		o.changed.Wait()
	}
	full, *b = *b, empty[:0]
	return full, o.next - 1, o.ended
}

// sync writes queued records to the owner's log until the run ends.
func (o *owner) sync() error {
	var b []byte
	for {
		var last uint64
		var err error
		if b, last, err = o.take(&o.own, b); err != nil {
			return err
		}
		if err := o.log.append(b); err != nil {
			return err
		}
		o.durable(0, last)
	}
}

func (o *owner) durable(log int, last uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.has[log] = last
	o.changed.Broadcast()
}

// send writes queued records to a replica's connection until the run ends.
func (o *owner) send(replica int, c net.Conn) error {
	var b []byte
	for {
		var err error
		if b, _, err = o.take(&o.out[replica], b); err != nil {
			return err
		}
		if _, err := c.Write(b); err != nil {
			return err
		}
	}
}

func (o *owner) receiveAcks(replica int, c net.Conn) error {
	var b [header]byte
	for {
		if _, err := io.ReadFull(c, b[:]); err != nil {
			return fmt.Errorf("replica %d: %w", replica, err)
		}
		o.durable(replica+1, binary.LittleEndian.Uint64(b[:]))
	}
}

// replicaProcess is the owner's handle for a replica's process.
type replicaProcess struct {
	cmd  *exec.Cmd
	in   io.Closer // closing stdin makes the replica exit
	out  *bufio.Reader
	conn net.Conn
}

func startReplica(ctx context.Context, cmd *exec.Cmd, config *tls.Config) (*replicaProcess, error) {
	r := &replicaProcess{cmd: cmd}
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = os.Stderr
	r.in, r.out = in, bufio.NewReader(out)
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	addr, err := r.out.ReadString('\n')
	if err == nil {
		dialer := tls.Dialer{Config: config}
		r.conn, err = dialer.DialContext(ctx, "tcp", strings.TrimSpace(addr))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("replica: %w", err), r.close(nil))
	}
	return r, nil
}

// close stops the replica and adds its CPU time to result, unless result is nil.
func (r *replicaProcess) close(result *Result) error {
	_ = r.in.Close() // makes the replica close the connection and exit
	if r.conn != nil {
		defer r.conn.Close()
	}
	kill := time.AfterFunc(10*time.Second, func() { _ = r.cmd.Process.Kill() })
	defer kill.Stop()
	var cpu time.Duration
	err := json.NewDecoder(r.out).Decode(&cpu)
	if result != nil {
		result.ReplicaCPU += cpu
	}
	return errors.Join(err, r.cmd.Wait())
}

func ownCPU() time.Duration {
	var u unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &u) // cannot fail with valid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
