package v1alpha1

import (
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
)

// TestVolumeObjectCarriesEveryField fails if Volume gains a field that VolumeObject does not store.
func TestVolumeObjectCarriesEveryField(t *testing.T) {
	var v Volume
	populate(t, reflect.ValueOf(&v).Elem(), new(0))
	v.EvictAfter *= time.Second // the object stores whole seconds
	var o VolumeObject
	// A task is derived from the controller's status, of which keepers change only the report.
	v.Revert.Phase, v.Revert.Time = RevertWriting, "2026-03-01T14:05:00Z"
	o.Status.Revert = RevertStatus{ID: v.Revert.ID, Phase: RevertWriting, Request: v.Revert.Time + "/1",
		Volumes: []RevertVolume{{ID: v.UID, Number: v.Revert.Number}}}
	o.Status.Standby.Keeper = v.Standby
	o.Status.Standby.Keeper.Report = StandbyReport{}
	o.Status.Format = v.Format // only the controller sets it
	o.Name, o.Namespace, o.UID = v.Name, v.Namespace, types.UID(v.UID)
	o.Set(v)
	require.Equal(t, v, o.Volume())
}

// TestSetKeepsEveryField fails if VolumeObject gains a field that a round trip through Volume resets.
func TestSetKeepsEveryField(t *testing.T) {
	o := &VolumeObject{APIVersion: APIVersion, Kind: KindVolume}
	counter := new(0)
	populate(t, reflect.ValueOf(&o.ObjectMeta).Elem(), counter)
	populate(t, reflect.ValueOf(&o.Spec).Elem(), counter)
	populate(t, reflect.ValueOf(&o.Status).Elem(), counter)
	o.summarize()
	want := o.DeepCopy()
	o.Set(o.Volume())
	require.Equal(t, want, o)
}

// populate sets every exported field below v to a distinct value other than zero.
func populate(t *testing.T, v reflect.Value, counter *int) {
	*counter++
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(int64(*counter), 0)))
	case v.CanInt():
		v.SetInt(int64(*counter))
	case v.CanUint():
		v.SetUint(uint64(*counter))
	case v.Kind() == reflect.String:
		v.SetString(strconv.Itoa(*counter))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		populate(t, v.Elem(), counter)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		populate(t, v.Index(0), counter)
	case v.Kind() == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		populate(t, key, counter)
		populate(t, value, counter)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				populate(t, field, counter)
			}
		}
	default:
		t.Fatalf("type %v is of kind %v: extend populate", v.Type(), v.Kind())
	}
}
