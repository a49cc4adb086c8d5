package fsx

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// These limits on the work of one set of mappers let it finish within -work-time.
const maxSeedsPerRun, maxOpsPerRun = 250, 100_000

// mapRun describes the files of one set of mappers, one for each seed.
type mapRun struct {
	dir          string
	first, count uint64
	rounds       int
}

func (r mapRun) args() []string { return []string{r.dir, fmt.Sprint(r.first, r.count, r.rounds)} }

func parseMapRun(args []string) (r mapRun, err error) {
	r.dir = args[0]
	_, err = fmt.Sscan(args[1], &r.first, &r.count, &r.rounds)
	return r, err
}

func (r mapRun) path(seed uint64) string { return filepath.Join(r.dir, strconv.FormatUint(seed, 10)) }

// mapperProcess is a running mapper.
type mapperProcess struct {
	cmd   *exec.Cmd
	start io.Writer
	done  io.Reader
}

func startMapper(args []string, number int) (m mapperProcess, err error) {
	m.cmd = exec.Command(os.Args[0], slices.Concat([]string{"worker", "mapper"}, args, []string{strconv.Itoa(number)})...)
	m.cmd.Stderr, m.cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if m.start, err = m.cmd.StdinPipe(); err != nil {
		return m, err
	}
	if m.done, err = m.cmd.StdoutPipe(); err != nil {
		return m, err
	}
	return m, m.cmd.Start()
}

// runMappers is a worker with the arguments of a mapRun. It starts the mappers and their rounds, and
// compares the file with the model between rounds.
func runMappers(args []string) error {
	run, err := parseMapRun(args)
	if err != nil {
		return err
	}
	all := make([]mapperProcess, mappers)
	for number := range all {
		if all[number], err = startMapper(args, number); err != nil {
			return err
		}
	}
	for seed := run.first; seed < run.first+run.count; seed++ {
		plan := newMapPlan(seed)
		if err := conduct(all, plan, run, seed); err != nil {
			return plan.explain(fmt.Errorf("seed %d: %w", seed, err))
		}
	}
	for _, m := range all {
		err = errors.Join(err, m.cmd.Wait())
	}
	return err
}

// conduct creates the file of a seed and runs its rounds.
func conduct(all []mapperProcess, plan *mapPlan, run mapRun, seed uint64) error {
	f, err := os.Create(run.path(seed))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := f.Truncate(plan.model.Size); err != nil {
		return err
	}
	if err := sameContentAs(plan.model, f.Name(), 0); err != nil {
		return err
	}
	// Each check changes the state of the page cache, so most rounds have none.
	checks := rand.New(rand.NewPCG(seed, 21))
	for range run.rounds {
		plan.next()
		if err := playRound(all); err != nil {
			return err
		}
		switch checks.IntN(10) {
		case 0, 1:
			err = sameContentAs(plan.model, f.Name(), 0)
		case 2:
			err = sameContentAs(plan.model, f.Name(), unix.O_DIRECT)
		case 3:
			err = noDataInHoles(plan.model, int(f.Fd()))
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(f.Sync(), sameContentAs(plan.model, f.Name(), 0), sameContentAs(plan.model, f.Name(), unix.O_DIRECT))
}

func playRound(all []mapperProcess) error {
	signal := make([]byte, 1)
	for _, m := range all {
		if _, err := m.start.Write(signal); err != nil {
			return err
		}
	}
	for number, m := range all {
		if _, err := io.ReadFull(m.done, signal); err != nil {
			return fmt.Errorf("mapper %d failed: %w", number, err)
		}
	}
	return nil
}

// sameContentAs reads a file with the given flags for open(2), and compares it with its model.
func sameContentAs(model *content, path string, flags int) error {
	fd, err := unix.Open(path, unix.O_RDONLY|flags, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	aligned, err := unix.Mmap(-1, 0, 2*maxMappedSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Munmap(aligned) }()
	n, err := unix.Pread(fd, aligned, 0)
	if err != nil || int64(n) != model.Size {
		return fmt.Errorf("read with flags %#x returned %d of %d bytes (%w)", flags, n, model.Size, err)
	}
	if err := sameAsModel(model, 0, aligned[:n]); err != nil {
		return fmt.Errorf("read with flags %#x: %w", flags, err)
	}
	return nil
}

// noDataInHoles checks that the last byte other than zero in each page is reported as data.
func noDataInHoles(model *content, fd int) error {
	for _, number := range model.numbers() {
		for i, b := range slices.Backward(model.Pages[number]) {
			if b == 0 {
				continue
			}
			at := number*pageSize + int64(i)
			if err := isData(fd, at, at+1); err != nil {
				return err
			}
			break
		}
	}
	return nil
}

// verifyMapped is a worker with the arguments of a mapRun. It compares the files with their final
// models, and removes them.
func verifyMapped(args []string) error {
	run, err := parseMapRun(args)
	if err != nil {
		return err
	}
	for seed := run.first; seed < run.first+run.count; seed++ {
		plan := newMapPlan(seed)
		for range run.rounds {
			plan.next()
		}
		if err := sameContentAs(plan.model, run.path(seed), 0); err != nil {
			return plan.explain(fmt.Errorf("seed %d: %w", seed, err))
		}
		if err := os.Remove(run.path(seed)); err != nil {
			return err
		}
	}
	return nil
}

// exerciseMappers runs the mappers on all seeds in dir. If k has an instance, it kills the sidecar
// during every second run, and remounts the volume before the files are verified.
func exerciseMappers(t *testing.T, dir string, k *killer) {
	t.Helper()
	from, total := first(t), uint64(*seeds)
	seedsPerRun := uint64(min(maxSeedsPerRun, max(1, maxOpsPerRun/max(1, *ops))))
	for done := uint64(0); done < total; done += seedsPerRun {
		r := mapRun{dir: dir, first: from + done, count: min(seedsPerRun, total-done), rounds: max(1, *ops/mappers)}
		kill := k.i != nil && done/seedsPerRun%2 == 0
		k.wait(t, []*worker{startWorker(t, "mappers", r.args()...)}, kill, func(int) string {
			return fmt.Sprintf("go test ./e2e/fsx -run '^%s$' -count=1 -v -args -seed=%d -seeds=%d -ops=%d -kills=%d",
				t.Name(), r.first, r.count, *ops, *kills)
		})
		if k.i != nil {
			k.remount()
		}
		run(t, programs.Self, append([]string{"worker", "verifymapped"}, r.args()...)...)
		t.Logf("%d seeds done", done+r.count)
	}
	t.Logf("%d operations on %d seeds, %v", *seeds**ops, *seeds, k)
}

// TestMappers has several processes store to one mapped file while they write, copy, truncate,
// allocate, zero, punch and seek in it, at unaligned offsets.
func TestMappers(t *testing.T) { mappedVolume(t, encrypted) }

func mappedVolume(t *testing.T, manifest string, flags ...string) {
	t.Parallel()
	i := startDev(t, manifest, flags...)
	used := i.status().Used
	exerciseMappers(t, i.mount, newKiller(i, rand.Uint64()))
	i.waitUntilEmpty(used)
	i.check()
}

// TestMappersRuler is TestMappers on a plain directory.
func TestMappersRuler(t *testing.T) {
	t.Parallel()
	dir := tempDir(t)
	exerciseMappers(t, dir, newKiller(nil, 0))
}
