package emulated_test

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/cachefs/seal"
	"github.com/remora-storage/remora/internal/buckettest"
	"github.com/remora-storage/remora/internal/faulty"
	"github.com/remora-storage/remora/tiering/bucket"
	"github.com/remora-storage/remora/tiering/bucket/emulated"
	"github.com/remora-storage/remora/tiering/bucket/s3"
	"github.com/remora-storage/remora/tiering/bucketrepair"
	"github.com/remora-storage/remora/tiering/catalogue"
	"github.com/remora-storage/remora/tiering/inventory"
	"github.com/remora-storage/remora/tiering/pack"
)

var (
	ignoring = faulty.Faults{NoIfMatch: true, NoIfNoneMatch: true}
	stores   = map[string]faulty.Faults{
		"enforces conditions": {}, "ignores conditions": ignoring, "ignores If-Match": {NoIfMatch: true},
		"rejects conditions": {RejectConditions: true},
	}
)

func newStore(f faulty.Faults) *faulty.Endpoint {
	store := faulty.New()
	store.Fail(f)
	return store
}

func open(store emulated.Store) *bucket.Bucket {
	return bucket.New(emulated.New(store), bucket.Config{})
}

func read(t *testing.T, b *bucket.Bucket, key string) (string, bucket.ETag) {
	content, info, err := b.GetAll(t.Context(), key, 1000)
	require.NoError(t, err)
	return string(content), info.ETag
}

func replace(t *testing.T, b *bucket.Bucket, key string, old bucket.ETag, content string) bucket.ETag {
	tag, err := b.Replace(t.Context(), key, old, []byte(content))
	require.NoError(t, err)
	return tag
}

func TestConformance(t *testing.T) {
	for name, faults := range stores {
		t.Run(name, func(t *testing.T) { buckettest.Run(t, emulated.New(newStore(faults))) })
	}
}

func TestAnS3ServerThatRejectsConditions(t *testing.T) {
	server := httptest.NewServer(newStore(faulty.Faults{RejectConditions: true}))
	t.Cleanup(server.Close)
	store, err := s3.New(s3.Config{URL: server.URL + "/volumes", AccessKey: "a", SecretKey: "b"})
	require.NoError(t, err)
	b := open(store)
	require.NoError(t, b.Check(t.Context()))
	tag := replace(t, b, "key", "", "a")
	replace(t, b, "key", tag, "b")
	_, err = b.Replace(t.Context(), "key", tag, []byte("c"))
	require.ErrorIs(t, err, bucket.ErrChanged)
}

func TestRequestsFail(t *testing.T) {
	for n := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			t.Logf("seed %d", n)
			buckettest.Promises(t, emulated.New(newStore(faulty.Faults{Seed: n, Passing: .01, Lost: .03, Late: .03,
				NoIfMatch: true, NoIfNoneMatch: true})))
		})
	}
}

func TestCheck(t *testing.T) {
	for name, faults := range stores {
		store := newStore(faults)
		end := emulated.New(store)
		require.NoError(t, bucket.New(end, bucket.Config{}).Check(t.Context()), name)
		require.Equal(t, faults != faulty.Faults{}, end.Emulates(), name)
		require.Empty(t, store.Keys(), name)
	}
}

// denied is a store that refuses to list.
type denied struct{ *faulty.Endpoint }

func (denied) List(context.Context, string, string) ([]bucket.Object, string, error) {
	return nil, "", bucket.ErrDenied
}

func TestUnsuitableStoresAreRefused(t *testing.T) {
	stale := faulty.Faults{NoIfMatch: true, StaleList: true}
	store := newStore(stale)
	require.ErrorIs(t, open(store).Check(t.Context()), bucket.ErrConditions)
	_, err := open(store).Replace(t.Context(), "key", "", []byte("a"))
	require.ErrorContains(t, err, "a listing did not reflect an acknowledged write")
	require.Empty(t, store.Keys())
	require.ErrorContains(t, open(denied{newStore(ignoring)}).Check(t.Context()), "needs the permission ListBucket")

	store = newStore(ignoring)
	b := open(store)
	tag := replace(t, b, "key", "", "a")
	store.Fail(stale)
	_, err = b.Replace(t.Context(), "key", tag, []byte("b"))
	require.ErrorIs(t, err, bucket.ErrConditions, "listings began to lag after the check")
}

func TestFormatIsUnchangedWithConditions(t *testing.T) {
	store := faulty.New()
	b := open(store)
	replace(t, b, volume.Catalogue(), replace(t, b, volume.Catalogue(), "", "a"), "b")
	require.Equal(t, []string{volume.Catalogue()}, store.Keys())
	require.Equal(t, "b", string(store.Object(volume.Catalogue())))
}

// TestAnObjectOfTheSizeOfAStub also reads parts of a register, where the stub is longer than the range.
func TestAnObjectOfTheSizeOfAStub(t *testing.T) {
	stubs := newStore(ignoring)
	replace(t, open(stubs), "key", "", "a")
	content := strings.Repeat("x", len(stubs.Object("key"))-1) + "y"
	for name, faults := range stores {
		b := open(newStore(faults))
		replace(t, b, "key", "", content)
		got, _ := read(t, b, "key")
		require.Equal(t, content, got, name)
		last := make([]byte, 1)
		_, _, err := b.Get(t.Context(), "key", last, int64(len(content)-1))
		require.NoError(t, err, name)
		require.Equal(t, "y", string(last), name)
	}
}

func TestReservedObjectsAreStoredAsTheyAre(t *testing.T) {
	store := newStore(faulty.Faults{RejectConditions: true})
	b := open(store)
	keys := []string{"tenant/v/" + volume.Manifest(1), volume.Segment(1, 2), volume.Pack(pack.ID{Upload: 1})}
	for _, key := range keys {
		tag, err := b.PutNew(t.Context(), key, bucket.Bytes([]byte("a")))
		require.NoError(t, err)
		_, err = b.PutNew(t.Context(), key, bucket.Bytes([]byte("b")))
		require.ErrorIs(t, err, bucket.ErrExists)
		_, err = b.Replace(t.Context(), key, tag, []byte("b"))
		require.ErrorIs(t, err, bucket.ErrConditions)
		require.Equal(t, "a", string(store.Object(key)))
	}
	require.Equal(t, keys, store.Keys())
}

// TestMoveBetweenStores changes the store's support for conditions, as a copy of the bucket or an
// upgrade of the server does.
func TestMoveBetweenStores(t *testing.T) {
	store := faulty.New()
	replace(t, open(store), "key", "", "first")
	for i, faults := range []faulty.Faults{ignoring, {}, {RejectConditions: true}} {
		store.Fail(faults)
		b := open(store)
		content, tag := read(t, b, "key")
		replace(t, b, "key", tag, fmt.Sprint(content, " ", i))
		_, err := b.Replace(t.Context(), "key", tag, []byte("stale"))
		require.ErrorIs(t, err, bucket.ErrChanged)
	}
	content, _ := read(t, open(store), "key")
	require.Equal(t, "first 0 1 2", content)
}

// interrupted calls before once, before the first PUT of an entry.
type interrupted struct {
	*faulty.Endpoint
	before func()
}

func (s *interrupted) Overwrite(ctx context.Context, key string, body bucket.Body) (bucket.ETag, error) {
	if before := s.before; before != nil && strings.Contains(key, ".versions/") {
		s.before = nil
		before()
	}
	return s.Endpoint.Overwrite(ctx, key, body)
}

func TestAServerGainsConditionsDuringAWrite(t *testing.T) {
	store := newStore(ignoring)
	_, err := open(&interrupted{store, func() {
		store.Fail(faulty.Faults{})
		replace(t, open(store), "key", "", "native")
	}}).Replace(t.Context(), "key", "", []byte("emulated"))
	require.ErrorIs(t, err, bucket.ErrChanged)
	content, _ := read(t, open(store), "key")
	require.Equal(t, "native", content)
}

func TestDeleteAndCreateAgain(t *testing.T) {
	store := newStore(ignoring)
	b := open(store)
	tag := replace(t, b, "dir/key", "", "a")
	require.NoError(t, b.Delete(t.Context(), "dir/key"))
	require.NoError(t, b.List(t.Context(), "dir", func(o bucket.Object) { t.Errorf("%s is listed", o.Key) }))
	_, err := b.Replace(t.Context(), "dir/key", tag, []byte("b"))
	require.ErrorIs(t, err, bucket.ErrNotFound)
	store.Fail(faulty.Faults{})
	replace(t, open(store), "dir/key", "", "c")
	content, _ := read(t, b, "dir/key")
	require.Equal(t, "c", content)
}

// TestAFullBucketIsReadable also checks that refused writes leave nothing behind.
func TestAFullBucketIsReadable(t *testing.T) {
	store := newStore(ignoring)
	b := open(store)
	tag := replace(t, b, "key", "", "a")
	keys, full := store.Keys(), ignoring
	full.Quota = store.Size()
	store.Fail(full)
	_, err := b.Replace(t.Context(), "key", tag, []byte("b"))
	require.ErrorIs(t, err, bucket.ErrNoRoom)
	content, _ := read(t, open(store), "key")
	require.Equal(t, "a", content)
	require.Equal(t, keys, store.Keys())
}

// counted counts requests.
type counted struct {
	emulated.Store
	requests int
}

func (c *counted) Put(ctx context.Context, key string, b bucket.Body, when bucket.Condition) (bucket.ETag, error) {
	c.requests++
	return c.Store.Put(ctx, key, b, when)
}

func (c *counted) Get(ctx context.Context, key string, p []byte, at int64, same bucket.ETag) (int, bucket.Info, error) {
	c.requests++
	return c.Store.Get(ctx, key, p, at, same)
}

func (c *counted) Head(ctx context.Context, key string) (bucket.Info, error) {
	c.requests++
	return c.Store.Head(ctx, key)
}

func (c *counted) Delete(ctx context.Context, key string) error {
	c.requests++
	return c.Store.Delete(ctx, key)
}

// List returns everything in one page, as a real server does for a directory of this size.
func (c *counted) List(ctx context.Context, prefix, _ string) (all []bucket.Object, _ string, _ error) {
	c.requests++
	err := bucket.New(c.Store, bucket.Config{}).List(ctx, prefix, func(o bucket.Object) { all = append(all, o) })
	return all, "", err
}

// TestCost checks the figures in docs/backup/bucket.md#stores-without-conditional-put, and that
// they do not grow with use.
func TestCost(t *testing.T) {
	for faults, want := range map[faulty.Faults][3]int{{}: {1, 1, 1}, ignoring: {3, 13, 4}} {
		objects := newStore(faults)
		store := &counted{Store: objects}
		b := open(store)
		replace(t, b, "key", "", "first")
		for i := range 100 {
			store.requests = 0
			_, tag := read(t, b, "key")
			reads := store.requests
			replace(t, b, "key", tag, fmt.Sprint(i))
			require.Equal(t, want, [3]int{reads, store.requests - reads, len(objects.Keys())})
		}
	}
}

// snapshotted returns a store without conditions that has one snapshot of a volume in its inventory.
func snapshotted(t *testing.T) *faulty.Endpoint {
	ctx, store := t.Context(), newStore(ignoring)
	cl := &catalogue.Client{Bucket: open(store), Volume: volume}
	begun, err := cl.Begin(ctx, catalogue.Request{Name: "shop/data", Names: 1, Admit: func(pack.Owner) error { return nil }})
	require.NoError(t, err)
	m := &pack.Manifest{Number: begun.Number}
	sealed, err := m.Seal(volume.Manifest(m.Number), nil, strings.NewReader(strings.Repeat("salt", 8)))
	require.NoError(t, err)
	_, err = cl.Bucket.PutNew(ctx, volume.Manifest(m.Number), bucket.Bytes(sealed))
	require.NoError(t, err)
	_, err = cl.Commit(ctx, m, 0)
	require.NoError(t, err)
	require.NoError(t, (&inventory.Client{Bucket: cl.Bucket, Tenant: "shop"}).
		Register(ctx, inventory.Volume{Name: "data", ID: volume}, ""))
	return store
}

func repair(ctx context.Context, b *bucket.Bucket) error {
	_, err := bucketrepair.Run(ctx, bucketrepair.Config{Source: &catalogue.Client{Bucket: b, Volume: volume},
		Tenant: "shop", Name: "data", InInventory: true})
	return err
}

func TestClientsWithoutThisPackageRefuseRegisters(t *testing.T) {
	ctx, store := t.Context(), snapshotted(t)
	keys, err := seal.New(make([]byte, 32), "shop")
	require.NoError(t, err)
	replace(t, open(store), pack.PointerKey(keys), "", "pointer")
	store.Fail(faulty.Faults{})
	before, unaware := store.Keys(), bucket.New(store, bucket.Config{})

	_, err = (&catalogue.Client{Bucket: unaware, Volume: volume}).Sweep(ctx, catalogue.SweepOptions{Now: true})
	require.ErrorIs(t, err, pack.ErrNewer)
	require.ErrorIs(t, repair(ctx, unaware), pack.ErrNewer)
	_, err = (&inventory.Client{Bucket: unaware, Tenant: "shop"}).Repair(ctx, inventory.Evidence{}, false)
	require.ErrorIs(t, err, pack.ErrNewer)
	_, err = pack.OpenPointer(store.Object(pack.PointerKey(keys)), keys)
	require.ErrorIs(t, err, pack.ErrNewer)
	require.Equal(t, before, store.Keys())
}

// TestRepair deletes or corrupts each object of the catalog and the inventory, and also deletes all
// their entries at once.
func TestRepair(t *testing.T) {
	damages := map[string]func(*faulty.Endpoint, string){
		"deleted": func(s *faulty.Endpoint, key string) { require.NoError(t, s.Delete(t.Context(), key)) },
		"corrupt": func(s *faulty.Endpoint, key string) {
			if len(s.Object(key)) > 0 {
				s.Corrupt(key, 0)
			}
		},
	}
	for name, damage := range damages {
		for _, pattern := range []string{"catalogue$", "shop$", ".propose", ".accept", ".commit", ".versions/"} {
			synctest.Test(t, func(t *testing.T) {
				t.Log(name, pattern)
				ctx, store := t.Context(), snapshotted(t)
				hit := slices.DeleteFunc(store.Keys(), func(key string) bool { return !strings.Contains(key+"$", pattern) })
				require.NotEmpty(t, hit)
				for _, key := range hit {
					damage(store, key)
				}
				b := open(store)
				err := repair(ctx, b)
				for i := 0; i < 2 && errors.Is(err, bucket.ErrChanged); i++ { // once for each register
					err = repair(ctx, b)
				}
				require.NoError(t, err)
				source, n, err := (&inventory.Client{Bucket: b, Tenant: "shop"}).Find(ctx, "data", "1")
				require.NoError(t, err)
				require.NoError(t, source.Pin(ctx, n, "id", "copy"))
			})
		}
	}
}
