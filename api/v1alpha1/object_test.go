package v1alpha1

import (
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"k8s.io/apimachinery/pkg/types"
)

// TestVolumeObjectCarriesEveryField fails if Volume gains a field that VolumeObject does not store.
func TestVolumeObjectCarriesEveryField(t *testing.T) {
	var v Volume
	populate(t, reflect.ValueOf(&v).Elem())
	v.EvictAfter *= time.Second // the object stores whole seconds
	var o VolumeObject
	o.Name, o.Namespace, o.UID = v.Name, v.Namespace, types.UID(v.UID)
	o.Set(v)
	require.Equal(t, v, o.Volume())
}

// populate sets every field to a distinct value.
func populate(t *testing.T, v reflect.Value) {
	for i := range v.NumField() {
		f := v.Field(i)
		switch f.Kind() {
		case reflect.String:
			f.SetString(v.Type().Field(i).Name)
		case reflect.Int64, reflect.Int:
			f.SetInt(int64(i + 1))
		case reflect.Uint64, reflect.Uint32:
			f.SetUint(uint64(i + 1))
		case reflect.Bool:
			f.SetBool(true)
		case reflect.Slice:
			f.Set(reflect.MakeSlice(f.Type(), 1, 1))
			if f.Type().Elem().Kind() == reflect.Struct {
				populate(t, f.Index(0))
			} else {
				f.Index(0).SetString(v.Type().Field(i).Name)
			}
		case reflect.Struct:
			populate(t, f)
		default:
			t.Fatalf("field %s is of kind %v: extend populate", v.Type().Field(i).Name, f.Kind())
		}
	}
}
