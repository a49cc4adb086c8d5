package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"
)

type listArgs struct {
	Dirs []string
	Stat bool // also stat every entry, as find -size and ls -l do
}

// runList reads directories and returns the rate in names per second.
func runList(args listArgs) (sample, error) {
	names, start := 0, time.Now()
	for _, dir := range args.Dirs {
		n, err := listDir(dir, args.Stat)
		if err != nil {
			return nil, err
		}
		names += n
	}
	return sample{"names": float64(names) / time.Since(start).Seconds()}, nil
}

// prepareDirs creates the input of readDirs: ten directories with 1,000 empty files each and one
// directory with 10,000.
func prepareDirs(ctx context.Context, b *bench, s side) error {
	for _, args := range []emptyFilesArgs{
		{Dir: filepath.Join(s.dir, "ten"), Dirs: 10, Each: 1000},
		{Dir: filepath.Join(s.dir, "one"), Dirs: 1, Each: 10_000},
	} {
		if err := b.worker(ctx, "fill", args, nil); err != nil {
			return err
		}
	}
	return nil
}

type emptyFilesArgs struct {
	Dir        string
	Dirs, Each int // number of directories, and of files in each
}

func (a emptyFilesArgs) dirs() []string {
	var dirs []string
	for d := range a.Dirs {
		dirs = append(dirs, filepath.Join(a.Dir, fmt.Sprintf("d%04d", d)))
	}
	return dirs
}

// createEmptyFiles creates directories of empty files and returns the rate in files per second.
func createEmptyFiles(args emptyFilesArgs) (sample, error) {
	start := time.Now()
	for _, dir := range args.dirs() {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, err
		}
		for f := range args.Each {
			if err := createFile(filepath.Join(dir, fmt.Sprintf("file-%05d", f)), nil, false); err != nil {
				return nil, err
			}
		}
	}
	return sample{"create": float64(args.Dirs*args.Each) / time.Since(start).Seconds()}, nil
}

// readDirs measures listing directories, with and without a stat of each entry. All steps but the
// last start with cold dentry and inode caches.
func readDirs(ctx context.Context, b *bench, s side) (sample, error) {
	ten := emptyFilesArgs{Dir: filepath.Join(s.dir, "ten"), Dirs: 10}.dirs()
	one := emptyFilesArgs{Dir: filepath.Join(s.dir, "one"), Dirs: 1}.dirs()
	got := sample{}
	for _, step := range []struct {
		metric string
		args   listArgs
		hot    bool
	}{
		{"ten", listArgs{Dirs: ten}, false},
		{"one", listArgs{Dirs: one}, false},
		{"find", listArgs{Dirs: ten, Stat: true}, false},
		{"find_hot", listArgs{Dirs: ten, Stat: true}, true},
	} {
		if !step.hot {
			if err := b.dropCaches(ctx); err != nil {
				return nil, err
			}
		}
		var result sample
		if err := b.worker(ctx, "list", step.args, &result); err != nil {
			return nil, err
		}
		got[step.metric] = result["names"]
	}
	return got, nil
}

// million creates and lists a million files, records the sidecar's memory usage after each step,
// and then deletes the files.
func million(ctx context.Context, b *bench, s side) (sample, error) {
	args := emptyFilesArgs{Dir: filepath.Join(s.dir, "million"), Dirs: 1000, Each: 1000}
	got := sample{}
	recordMemory := func(metric string) error {
		if s.sidecars == nil {
			return nil
		}
		return b.afterIdle(ctx, func() error {
			rss, anonymous, err := memory(ctx, s)
			got[metric+"_mib"], got[metric+"_anonymous_mib"] = float64(rss)/mib, float64(anonymous)/mib
			return err
		})
	}
	if err := b.longWorker(ctx, "fill", args, &got); err != nil {
		return nil, err
	}
	if err := recordMemory("created"); err != nil {
		return nil, err
	}
	if err := b.dropCaches(ctx); err != nil {
		return nil, err
	}
	var listed sample
	if err := b.longWorker(ctx, "list", listArgs{Dirs: args.dirs(), Stat: true}, &listed); err != nil {
		return nil, err
	}
	got["find"] = listed["names"]
	if err := recordMemory("listed"); err != nil {
		return nil, err
	}
	if err := b.dropCaches(ctx); err != nil {
		return nil, err
	}
	if err := recordMemory("forgotten"); err != nil {
		return nil, err
	}
	_, err := b.run(ctx, 20*time.Minute, exec.Command("rm", "-rf", args.Dir))
	return got, err
}
