package v1alpha1_test

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/remora-storage/remora/api/v1alpha1"
)

func TestUpdatesKeepUnknownFields(t *testing.T) {
	const received = `{"metadata":{"name":"v"},"spec":{"class":"c","size":1,"future":9007199254740993},"status":{
		"generation":1,"future":{"a":1},"ownerPod":"p","cold":{"future":1},"move":{"to":"n3","future":2},
		"members":[{"replica":"1","node":"n1","disk":"d","role":"voter","future":"one"},
			{"replica":"2","node":"n2","disk":"d","role":"voter","future":"two"}]}}`
	var o v1alpha1.VolumeObject
	require.NoError(t, json.Unmarshal([]byte(received), &o))
	changed := o.DeepCopy()
	st := &changed.Status
	st.Generation, st.OwnerPod, st.Move, st.Members = 2, "", v1alpha1.Move{}, st.Members[1:]
	st.Members[0].Role = v1alpha1.RoleLeaving
	text, err := json.Marshal(changed)
	require.NoError(t, err)
	require.JSONEq(t, `{"metadata":{"name":"v"},"spec":{"class":"c","size":1,"future":9007199254740993},"status":{
		"generation":2,"future":{"a":1},"cold":{"future":1},
		"members":[{"replica":"2","node":"n2","disk":"d","role":"leaving","future":"two"}]}}`, string(text))
	require.Contains(t, string(text), "9007199254740993", "numbers must not pass through a float")

	require.NoError(t, json.Unmarshal([]byte(`{"spec":{"class":"c","size":1}}`), &o))
	require.Empty(t, o.Received, "an object without unknown fields needs no copy")
}
