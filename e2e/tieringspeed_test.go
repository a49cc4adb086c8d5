//go:build tiering

package e2e

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

var (
	speedRounds = flag.Int("speed-rounds", 5, "rounds of each comparison in TestTieringSpeed")
	speedRead   = flag.Int("speed-read", 256, "MiB of cold data that each round of TestTieringSpeed reads")
	speedScale  = flag.Int("speed-scale", 45, "pgbench scale factor of the volume that TestTieringSpeed restores")
)

// TestTieringSpeed compares sequential reads of cold data with minio-go, and a full restore with
// restic. It prints a table in which a ratio above 1 means that Remora is faster.
func TestTieringSpeed(t *testing.T) {
	rows := []string{"| operation | Remora, s | other, s | speed ratio: median (range) | CPU s: Remora | other |",
		"|---|---|---|---|---|---|"}
	t.Run("loopback", func(t *testing.T) {
		host := startGateway(t).Host
		rows = append(rows, coldReadRounds(t, host, host).row("cold read, loopback; minio-go"))
	})
	t.Run("1Gbit", func(t *testing.T) {
		host := startGateway(t).Host
		r := coldReadRounds(t, (&slowLink{}).before(t, host), host)
		rows = append(rows, r.row("cold read, 1 Gbit/s, 10 ms; minio-go"))
	})
	t.Run("restore", func(t *testing.T) { rows = append(rows, restoreRounds(t).row("full restore; restic")) })
	t.Logf("%d rounds; reads of %d MiB; pgbench scale %d\n%s", *speedRounds, *speedRead, *speedScale,
		strings.Join(rows, "\n"))
}

// speeds holds the seconds that Remora (index 0) and the other tool took in each round.
type speeds struct{ wall, cpu [2][]float64 }

// contender is one side of a comparison.
type contender struct {
	run           func(round int)
	cpu           func() float64 // total CPU seconds so far
	before, after func()         // run outside the measurement; may be nil
}

// alternate measures both contenders in each round, and lets them take turns going first.
func alternate(sides [2]contender) (s speeds) {
	for round := range *speedRounds {
		for _, n := range []int{round % 2, 1 - round%2} {
			if sides[n].before != nil {
				sides[n].before()
			}
			cpu, begin := sides[n].cpu(), time.Now()
			sides[n].run(round)
			s.wall[n] = append(s.wall[n], time.Since(begin).Seconds())
			s.cpu[n] = append(s.cpu[n], sides[n].cpu()-cpu)
			if sides[n].after != nil {
				sides[n].after()
			}
		}
	}
	return s
}

func (s speeds) row(title string) string {
	middle := func(v []float64) float64 { return slices.Sorted(slices.Values(v))[len(v)/2] }
	var ratios []float64
	for n, ours := range s.wall[0] {
		ratios = append(ratios, s.wall[1][n]/ours)
	}
	return fmt.Sprintf("| %s | %.2f | %.2f | %.2f (%.2f-%.2f) | %.2f | %.2f |", title, middle(s.wall[0]),
		middle(s.wall[1]), middle(ratios), slices.Min(ratios), slices.Max(ratios), middle(s.cpu[0]), middle(s.cpu[1]))
}

// usedCPU returns the CPU seconds of this process (RUSAGE_SELF) or of its finished children.
func usedCPU(who int) float64 {
	var u unix.Rusage
	_ = unix.Getrusage(who, &u) // fails only for invalid arguments
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9
}

func processCPU(t *testing.T, pid int) float64 {
	const processClock = 2 // CPUCLOCK_SCHED, as in clock_getcpuclockid(3)
	var ts unix.Timespec
	require.NoError(t, unix.ClockGettime(int32(^pid<<3|processClock), &ts))
	return float64(ts.Nano()) / 1e9
}

// syncDisk completes pending writes to the file system of dir, which would disturb the next round.
func syncDisk(t *testing.T, dir string) {
	f, err := os.Open(dir)
	require.NoError(t, err)
	defer f.Close()
	require.NoError(t, unix.Syncfs(int(f.Fd())))
}

// cache reads Remora's packs, or else the objects of put, into the server's page cache. A
// comparison would otherwise depend on whose objects the server has to read from its disk.
func (c *bareClient) cache(packs bool) {
	ctx := c.t.Context()
	for o := range c.core.Client.ListObjects(ctx, "volumes", minio.ListObjectsOptions{Recursive: true}) {
		require.NoError(c.t, o.Err)
		if strings.Contains(o.Key, "/pack/") != packs {
			continue
		}
		body, _, _, err := c.core.GetObject(ctx, "volumes", o.Key, minio.GetObjectOptions{})
		require.NoError(c.t, err)
		_, err = io.Copy(io.Discard, body)
		require.NoError(c.t, errors.Join(err, body.Close()))
	}
}

// coldReadRounds reads another part of a cold file in each round, on a disk that is at its limit.
// minio-go downloads as much with 8 concurrent requests of 1 MiB. host is the bucket's address, and
// direct is an address without a slow link, for the setup. The CPU time of minio-go includes that
// of a slow link.
func coldReadRounds(t *testing.T, host, direct string) speeds {
	const limit = 192
	size, bucket := *speedRounds**speedRead, "--bucket=http://"+host+"/volumes"
	setup := newBareClient(t, direct)
	setup.put(size)
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{}"), bucket)
	i.inVolume(fmt.Sprint("dd if=/dev/urandom of=file bs=1M conv=fsync count=", size+limit))
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0"), "@1")
	i.stop()
	i = start(t, i.dir, withClass(fmt.Sprintf("{evictAbove: %dMi}", limit)), bucket)
	defer i.stop()
	i.waitForArenaSize(limit*7/8 + 2)
	syncDisk(t, i.dir)
	sidecar, bare := i.served("db-0", 0), newBareClient(t, host)
	return alternate([2]contender{{
		before: func() { setup.cache(true) },
		run: func(round int) {
			i.inVolume(fmt.Sprintf("dd if=file of=/dev/null bs=1M skip=%d count=%d", round**speedRead, *speedRead))
		},
		cpu: func() float64 { return processCPU(t, sidecar) + usedCPU(unix.RUSAGE_CHILDREN) },
		// Dropping the page cache also keeps the rounds equal. Read-ahead must not overlap with minio-go.
		after: func() { i.inVolume("dd if=file iflag=nocache count=0; sleep 0.3") },
	}, {
		before: func() { setup.cache(false) },
		run: func(round int) {
			var requests errgroup.Group
			requests.SetLimit(8)
			for n := range *speedRead {
				requests.Go(func() error { return bare.get(int64(round**speedRead+n)<<20, 1<<20) })
			}
			require.NoError(t, requests.Wait())
		},
		cpu: func() float64 { return usedCPU(unix.RUSAGE_SELF) },
	}})
}

// restoreRounds restores a PostgreSQL directory. Remora's time includes syncing the data, and
// restic's does not.
func restoreRounds(t *testing.T) speeds {
	url, scratch := startGateway(t).String(), tempDir(t)
	restic := func(args ...string) {
		cmd := exec.CommandContext(t.Context(), "restic", args...)
		cmd.Env = append(os.Environ(), "RESTIC_REPOSITORY=s3:"+url+"/restic", "RESTIC_PASSWORD=bench",
			"RESTIC_CACHE_DIR="+filepath.Join(scratch, "cache"))
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	bucket := "--bucket=" + url + "/remora"
	i := start(t, filepath.Join(tempDir(t), "dev"), withClass("{}"), bucket)
	pg := newPostgres(i)
	pg.program("initdb", "-D", pg.data, "--data-checksums", "--auth=trust", "--username=postgres", "--no-sync").
		run(2 * time.Minute)
	pg.start()
	pg.program("pgbench", "-i", "-q", "-s", strconv.Itoa(*speedScale)).run(5 * time.Minute)
	pg.stop()
	require.Contains(t, i.commandOutput("snapshot", "create", "data-db-0"), "@1")
	restic("init")
	restic("backup", pg.data)
	i.stop()

	to, key := filepath.Join(scratch, "restored"), filepath.Join(i.dir, "keys", "default", "data-db-0.key")
	cpu := func() float64 { return usedCPU(unix.RUSAGE_CHILDREN) }
	remove := func() { require.NoError(t, os.RemoveAll(to)); syncDisk(t, scratch) }
	remove()
	return alternate([2]contender{{cpu: cpu, after: remove, run: func(int) {
		out, err := i.supervised.Command(5*time.Minute, "restore", "data-db-0", "--to", "data-db-0", "--dir", to,
			"--key", key, bucket)
		require.NoError(t, err, "%s", out)
	}}, {cpu: cpu, after: remove, run: func(int) { restic("restore", "latest", "--target", to) }}})
}
