package golden

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"testing"
)

// FillAndMarshalJSON sets every exported field of *v to a non-zero value that depends only on the field's position, and returns
// the JSON encoding. Compared with a golden file, it pins a format's names, order and types but not its Go names.
func FillAndMarshalJSON(t testing.TB, v any) string {
	t.Helper()
	fillWithSampleValues(reflect.ValueOf(v).Elem(), new(int))
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func fillWithSampleValues(v reflect.Value, n *int) {
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[netip.Addr]():
		v.Set(reflect.ValueOf(netip.MustParseAddr("192.0.2.1")))
	case kind == reflect.Struct:
		for declared, field := range v.Fields() {
			if field.CanSet() && declared.Tag.Get("json") != "-" {
				fillWithSampleValues(field, n)
			}
		}
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillWithSampleValues(v.Elem(), n)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillWithSampleValues(v.Index(0), n)
	case kind == reflect.Array:
		fillWithSampleValues(v.Index(0), n)
	case kind == reflect.Map:
		key := reflect.New(v.Type().Key()).Elem()
		value := reflect.New(v.Type().Elem()).Elem()
		fillWithSampleValues(key, n)
		fillWithSampleValues(value, n)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		*n++
		v.SetString(fmt.Sprint("s", *n))
	case v.CanInt():
		*n++
		v.SetInt(int64(*n))
	case v.CanUint():
		*n++
		v.SetUint(uint64(*n))
	}
}
