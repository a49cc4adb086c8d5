package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/remora-storage/remora/e2e/internal/sharedload"
	"github.com/remora-storage/remora/e2e/supervisor"
)

// workers returns the workers by name. A worker runs as a child process and accesses the mount on
// behalf of a test.
func workers() supervisor.Workers {
	return supervisor.Workers{
		"append":           appendRecords,
		"big-writes":       rounds(largeWrites),
		"busy":             keepBusy,
		"chunks":           writeChunks,
		"commits":          keepCommitting,
		"files":            writeFiles,
		"call":             makeUnansweredCall,
		"check-1g":         checkGib,
		"compare":          compare,
		"compare-change":   doChange,
		"compare-harmless": doHarmless,
		"conformance":      conform,
		"describe":         describe,
		"differences":      differences,
		"fill-bytes":       fillBytes,
		"fill-inodes":      fillInodes,
		"flock":            holdLock,
		"fsyncs":           waitInFsyncs,
		"getdents":         rounds(getDents),
		"handles":          rounds(useHandles),
		"idmapped":         useIDMapped,
		"large-directory":  largeDirectory,
		"inventory":        inventory,
		"kinds":            makeKinds,
		"operations":       useOperations,
		"ledger":           keepLedger,
		"list":             listWhileItChanges,
		"load":             makeLoad,
		"lsm":              runLSM,
		"many-open":        manyOpen,
		"map":              writeByMap,
		"map-holes":        mapHoles,
		"map-tail":         mapTail,
		"map-times":        mapTimes,
		"syncfs":           syncWithoutQuorum,
		"map-full":         mapFull,
		"maps":             rounds(repeatedMapWrites),
		"names":            changeNames,
		"overlay":          rounds(useOverlay),
		"permissions":      tryPermissions,
		"probe":            probe,
		"random":           randomIO,
		"sgid":             trySetGroupID,
		"share":            sharedload.Main,
		"share-behind":     writeWithoutQuorum,
		"share-durable":    writeDurably,
		"share-late-error": failBehind,
		"share-follow":     followFile,
		"share-files":      obeyFileCommands,
		"file-handle":      openByHandles,
		"share-close":      lockAfterClose,
		"share-map":        countInMap,
		"share-changes":    seeChanges,
		"share-rename":     renameTogether,
		"share-create":     raceToCreate,
		"share-append":     appendLate,
		"share-privileged": writeToPrivileged,
		"silence":          killBeforeResponse,
		"stream":           streamFiles,
		"stream-some":      streamSome,
		"syncs":            rounds(repeatedSyncs),
		"traceparent":      syncInTrace,
		"tree":             makeTree,
		"unlinked":         useUnlinked,
		"write-1g":         writeGib,
		"writesync":        writeAndSync,
	}
}

var stdin = bufio.NewReader(os.Stdin)

// pauseAt prints line to report the worker's progress, and waits until the test sends a line to
// resume.
func pauseAt(line string) error {
	fmt.Println(line)
	if _, err := stdin.ReadString('\n'); err != nil {
		return fmt.Errorf("waiting after %q: %w", line, err)
	}
	return nil
}

// check returns nil if ok is true, and the formatted error otherwise.
func check(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// wantErr returns an error unless err matches want.
func wantErr(err, want error, what string) error {
	if errors.Is(err, want) {
		return nil
	}
	return fmt.Errorf("%s: got %v, want %v", what, err, want)
}

// printInode prints the inode number of an open file.
func printInode(f *os.File) error {
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return err
	}
	fmt.Println(st.Ino)
	return nil
}
