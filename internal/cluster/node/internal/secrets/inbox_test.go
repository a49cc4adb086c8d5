package secrets

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"github.com/remora-storage/remora/api/v1alpha1"
	"github.com/remora-storage/remora/internal/cluster/internal/delivery"
	"github.com/remora-storage/remora/internal/cluster/internal/volumekey"
	"github.com/remora-storage/remora/internal/cluster/node/kube"
	"github.com/remora-storage/remora/internal/recoverykey"
)

// mailboxes has the two ConfigMaps of node n1.
type mailboxes struct {
	requests  delivery.Requests
	delivered delivery.Delivery
}

func (m *mailboxes) PutConfigMap(_ context.Context, stored *corev1.ConfigMap) error {
	m.requests = delivery.Parse[delivery.Requests](stored)
	return nil
}

func (m *mailboxes) WatchConfigMaps(_ context.Context, namespace, _ string, w kube.Watcher[corev1.ConfigMap]) error {
	return w.Listed([]corev1.ConfigMap{*m.delivered.ConfigMap(namespace, "n1")})
}

func TestAKeyIsOfferedDeliveredAndKeptInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, key, controller := t.Context(), make([]byte, 32), delivery.NewIdentity([]byte("seed"))
		api := &mailboxes{delivered: delivery.Delivery{Controller: controller.Offers.Public().String()}}
		cfg := Config{Node: "n1", Namespace: "remora-system", KeyFile: filepath.Join(t.TempDir(), "key"), CacheDir: t.TempDir(), API: api}
		open := func() *Inbox {
			in, err := Open(cfg)
			require.NoError(t, err)
			return in
		}
		in, v := open(), v1alpha1.Volume{Namespace: "shop", Name: "data", UID: "id", KeyID: "k"}
		require.NoError(t, in.Watch(ctx))
		_, err := in.Make(ctx, v, key)
		require.ErrorIs(t, err, ErrNotDelivered, "a key must not be used before it is stored")

		require.NoError(t, in.Publish(ctx))
		offered := delivery.Offer.Of("shop", "id")
		request := api.requests.Items[offered]
		data, err := delivery.Decrypt(controller.Offers, "n1", offered, request.Offer)
		require.NoError(t, err)
		require.EqualValues(t, volumekey.Plain(key), data)
		recipient, err := recoverykey.ParsePublic(api.requests.Recipient)
		require.NoError(t, err)
		api.delivered.Recipient, api.delivered.Entries = api.requests.Recipient, map[delivery.Item]delivery.Entry{}
		for _, item := range []delivery.Item{offered, delivery.Key.Of("shop", "id")} {
			encrypted, err := delivery.Encrypt(recipient, "n1", item, data)
			require.NoError(t, err)
			api.delivered.Entries[item] = delivery.Entry{Request: request.ID, Data: encrypted}
		}
		require.NoError(t, in.Watch(ctx))
		got, err := in.Make(ctx, v, []byte("a second attempt has another key"))
		require.NoError(t, err)
		require.Equal(t, key, got)

		got, err = open().Key(ctx, v)
		require.NoError(t, err, "the next process needs no API server")
		require.Equal(t, key, got)
		cfg.CacheDir = t.TempDir()
		_, err = open().Key(ctx, v)
		require.ErrorIs(t, err, ErrNotDelivered, "the disk alone must not have the key")
	})
}
