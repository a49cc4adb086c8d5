package sidecar

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/remora-storage/remora/cachefs"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/observed"
	"github.com/remora-storage/remora/tiering/bucket/s3"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/cold"
	"github.com/remora-storage/remora/tiering/pack"
	"github.com/remora-storage/remora/tiering/snapshot"
	"github.com/remora-storage/remora/tiering/upload"
)

// snapshots of the pod's volumes go to one bucket.
type snapshots struct {
	bucket   *bucket.Bucket
	observed *observed.Operations
	refused  error // why there is no bucket
	tiers    cold.Tiers

	mu      sync.Mutex
	running map[string]*making // by volume
	ended   bool
	work    sync.WaitGroup
}

// making is a snapshot on its way.
type making struct {
	cancel    context.CancelFunc
	done      chan struct{}
	automatic bool
}

// snapshotRequest says how a snapshot is made.
type snapshotRequest struct {
	full, automatic bool
	keep            int
}

var (
	errBeingMade  = errors.New("is being made already: wait until that one is done")
	errNotMounted = errors.New("is not mounted yet: try again")
)

// makeWay is how long one that was broken off may take to end.
const makeWay = 5 * time.Second

// openBucket opens the bucket that is configured. One that cannot be used is no reason to keep a pod from its data.
func (s *sidecar) openBucket() {
	s.snapshots.running = map[string]*making{}
	if s.cfg.Bucket.URL == "" {
		s.snapshots.refused = errors.New("there is no bucket: start remora dev with --bucket URL, or by make dev")
		return
	}
	end, err := s3.New(s.cfg.Bucket)
	if err != nil {
		s.snapshots.refused = fmt.Errorf("--bucket: %w", err)
		s.cfg.Logger.Error("there are no snapshots; the volumes are served all the same", "err", s.snapshots.refused)
		return
	}
	s.trace.Registry().MustRegister(&s.snapshots.tiers)
	s.snapshots.observed = observed.NewOperations(s.trace)
	s.snapshots.bucket = bucket.New(observed.New(end, end.String(), s.trace), bucket.Config{})
}

// begin notes a snapshot; done must be called behind it.
func (s *snapshots) begin(ctx context.Context, volume string, automatic bool,
) (_ context.Context, done func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if other := s.running[volume]; other != nil {
		if other.automatic { // this one goes on from what it has sent
			other.cancel()
		}
		s.mu.Unlock()
		select {
		case <-other.done:
		case <-ctx.Done():
		case <-time.After(makeWay):
		}
		s.mu.Lock()
	}
	switch {
	case s.refused != nil:
		return nil, nil, s.refused
	case s.running[volume] != nil:
		return nil, nil, fmt.Errorf("a snapshot of volume %s %w", volume, errBeingMade)
	case s.ended:
		return nil, nil, errors.New("the sidecar is ending: try again")
	}
	ctx, cancel := context.WithCancel(ctx)
	m := &making{cancel, make(chan struct{}), automatic}
	s.running[volume] = m
	s.work.Add(1)
	return ctx, func() {
		cancel()
		s.mu.Lock()
		delete(s.running, volume)
		s.mu.Unlock()
		close(m.done)
		s.work.Done()
	}, nil
}

// end breaks off what is being made: the stores are about to be closed.
func (s *snapshots) end() {
	s.mu.Lock()
	s.ended = true
	for _, m := range s.running {
		m.cancel()
	}
	s.mu.Unlock()
	s.work.Wait()
}

// createSnapshot stores a snapshot of a volume that is mounted here:
// POST /snapshots?volume=NAME[&full=true][&keep=N].
func (s *sidecar) createSnapshot(w http.ResponseWriter, r *http.Request) {
	answer := func(code int, v any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(code)
		_ = json.NewEncoder(w).Encode(v) // the client may have hung up
	}
	name := r.URL.Query().Get("volume")
	keep, err := strconv.Atoi(cmp.Or(r.FormValue("keep"), "0"))
	if err != nil {
		answer(http.StatusBadRequest, map[string]string{"error": "keep: want a number: " + err.Error()})
		return
	}
	for _, v := range s.volumes {
		if v.status().Volume != name {
			continue
		}
		entry, err := v.snapshot(r.Context(), snapshotRequest{full: r.FormValue("full") == "true", keep: keep})
		if err != nil {
			answer(http.StatusInternalServerError, map[string]string{"error": err.Error()})
			return
		}
		s.cfg.Logger.Info("snapshot is stored", "volume", name, "snapshot", uint64(entry.Number), "bytes", entry.Bytes, "sent", entry.Sent,
			"deleted", entry.Deleted)
		answer(http.StatusOK, entry)
		return
	}
	answer(http.StatusNotFound, map[string]string{"error": "volume " + name + " is not mounted here"})
}

// storedSnapshot is the answer to POST /snapshots.
type storedSnapshot struct {
	pack.Snapshot
	Deleted []pack.Number `json:"deleted,omitempty"`
	Warning string        `json:"warning,omitempty"`
}

func (v *volume) snapshot(ctx context.Context, r snapshotRequest) (entry storedSnapshot, err error) {
	v.mu.Lock()
	o, ready := v.object, v.ready
	v.mu.Unlock()
	if !ready {
		return entry, fmt.Errorf("volume %s %w", o.Name, errNotMounted)
	}
	replica, ok := v.group.(snapshot.Replica)
	if !ok {
		return entry, fmt.Errorf("volume %s has a log that cannot stand still", o.Name)
	}
	id, err := pack.ParseVolume(o.UID)
	if err != nil {
		return entry, err
	}
	ctx, done, err := v.s.snapshots.begin(ctx, o.Name, r.automatic)
	if err != nil {
		return entry, err
	}
	defer done()
	cfg := upload.Config{Bucket: v.s.snapshots.bucket, Volume: id, Name: o.Namespace + "/" + o.Name, Class: o.Class, Size: o.Size, Keys: v.keys,
		FS: v.s.cfg.fs, Dir: v.s.cfg.Disks, Rand: v.s.cfg.rand, Now: v.s.cfg.now, Logger: v.s.cfg.Logger}
	cfg.Full, cfg.Automatic = r.full, r.automatic
	if v.spec.EvictAbove == 0 { // else a freeze may wait for writes that wait for a snapshot to make room
		replica = v.withFreeze(replica)
	}
	sync := func(ctx context.Context) error { return v.fs.Sync(ctx, &cachefs.Caller{}) }
	err = v.s.snapshots.observed.Do(ctx, o.Name, "create", func(ctx context.Context) (err error) {
		entry.Snapshot, err = snapshot.Create(ctx, cfg, replica, sync)
		return err
	})
	if err != nil {
		return entry, err
	}
	if t := v.s.snapshots.tiers.Get(o.Name); t != nil && o.EvictAbove > 0 {
		t.Wake()
	}
	err = v.s.snapshots.observed.Do(ctx, o.Name, "clean", func(ctx context.Context) (err error) {
		if entry.Deleted, err = cfg.Catalogue().Prune(ctx, r.keep); err != nil {
			return err
		}
		_, err = cfg.Catalogue().Sweep(ctx, catalogue.SweepOptions{})
		return err
	})
	if err != nil {
		entry.Warning = "the snapshot is stored, but cleaning up is left to the next one: " + err.Error()
	}
	return entry, nil
}
