package powercut

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/e2e/supervisor"
	"github.com/remora-storage/remora/internal/longtest"
)

var blockImages = flag.Int("block-images", 4, "number of power cuts per block volume file system")

const blockPod = `{apiVersion: v1, kind: Pod, metadata: {name: p, annotations: {remora.dev/volumes: data,
  data.remora.dev/size: 300Mi, data.remora.dev/class: default, data.remora.dev/mode: block, data.remora.dev/fs: %s}},
  spec: {containers: [{name: app, image: app, volumeMounts: [{name: data, mountPath: /data}]}]}}`

// mailScript simulates a mail store. It delivers files of up to 400 KiB by rename and overwrites a
// counter in place. It also writes unsynced files, which it later deletes and trims. After each
// delivery, it prints the current length of the disk log.
const mailScript = `cd "$0"
for n in $(seq 40); do
	yes $n | head -c $((n * n * 250)) | tee junk-$((n % 3)) >new
	sync new; mv new mail-$n; sync .
	printf %2d $n | dd of=counter conv=notrunc,fdatasync status=none
	stat -c %s "$1"
	[ $((n % 9)) != 0 ] || { rm junk-*; sync .; fstrim .; }
done`

// TestPowerCutsBlock runs `remora dev` with a block volume on the recorded disk. After each power
// cut, the file system inside the volume must be clean and contain every acknowledged delivery.
func TestPowerCutsBlock(t *testing.T) {
	longtest.Skip(t)
	programs := &supervisor.Programs{Remora: filepath.Join(t.TempDir(), "remora")}
	build := exec.Command("go", "build", "-trimpath", "-o", programs.Remora, "../../cmd/remora")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	out, err := build.CombinedOutput()
	require.NoError(t, err, "%s", out)
	node := ext4
	node.size = 2 << 30
	for _, fs := range []string{"ext4", "xfs"} {
		t.Run(fs, func(t *testing.T) {
			l := newLab(t, node)
			for l.tally.images < *blockImages {
				l.runBlock(t, programs, fs, min(50, *blockImages-l.tally.images))
			}
			t.Logf("%v; 0 violations", l.tally)
		})
	}
}

func (l *lab) runBlock(t *testing.T, programs *supervisor.Programs, fs string, count int) {
	dir := l.directory(t)
	nodes, image, durable := filepath.Join(dir, "dev/nodes"), filepath.Join(dir, "image.img"), filepath.Join(dir, "d.img")
	copyFile(t, filepath.Join(dir, "disk.img"), l.empty)
	d := startRecorder(t, dir)
	m, err := l.fs.mount(d.file(), nodes, true)
	require.NoError(t, err)
	dev := programs.Start(t, filepath.Dir(nodes), fmt.Sprintf(blockPod, fs))
	mounted, err := os.Stat(d.logFile())
	require.NoError(t, err)
	out, err := exec.Command("sh", "-ec", mailScript, dev.Mount("p"), d.logFile()).CombinedOutput()
	require.NoError(t, err, "%s", out)
	var acknowledged []int64
	for word := range bytes.FieldsSeq(out) {
		acknowledged = append(acknowledged, scan(t, word))
	}
	dev.Stop(t)
	require.NoError(t, m.unmount())
	require.NoError(t, d.stop())

	log := readLog(t, d.logFile())
	defer func() { require.NoError(t, log.close()) }()
	copyFile(t, durable, l.empty)
	c := newCutter(t, log, durable, &l.tally)
	defer c.close(t)
	l.tally.runs++
	points := make([]int64, count)
	for i := range points {
		points[i] = log.point(l.rng, mounted.Size(), int64(len(log.mapped)))
	}
	slices.Sort(points)
	for n, at := range points {
		image := fmt.Sprint(image, n) // use a new name: the previous loop device may still exist
		c.cut(t, l.rng, image, at)
		m, err := l.fs.mount(image, nodes, false)
		require.NoError(t, os.Remove(image))
		if broken(err) {
			l.tally.images--
			l.tally.broken++
			continue
		}
		require.NoError(t, err)
		delivered, _ := slices.BinarySearch(acknowledged, at+1)
		checkMail(t, dev, delivered)
		require.NoError(t, m.unmount())
	}
}

func checkMail(t *testing.T, dev *supervisor.Supervisor, delivered int) {
	out, err := dev.Command(limit, "check", "-v", dev.Dir)
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), "clean after journal replay")
	dev.Again(t)
	for n := 1; ; n++ {
		have, err := os.ReadFile(filepath.Join(dev.Mount("p"), fmt.Sprint("mail-", n)))
		if n > delivered && os.IsNotExist(err) {
			break
		}
		require.NoError(t, err, "%d were acknowledged", delivered)
		want := bytes.Repeat(fmt.Appendln(nil, n), n*n*125)[:n*n*250]
		require.True(t, bytes.Equal(want, have), "mail %d of %d has the wrong content", n, delivered)
	}
	if delivered > 0 {
		counter, err := os.ReadFile(filepath.Join(dev.Mount("p"), "counter"))
		require.NoError(t, err)
		require.GreaterOrEqual(t, scan(t, counter), int64(delivered))
	}
	dev.Stop(t)
}

func scan(t *testing.T, text []byte) (n int64) {
	_, err := fmt.Sscan(string(text), &n)
	require.NoError(t, err)
	return n
}
