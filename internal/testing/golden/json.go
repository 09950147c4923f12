package golden

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/weir-lb/weir/node/jsonrename"
)

// JSONShape lists the JSON members of v's type, one per line, as "prefix.path type options". It does not depend on Go
// names or field order, so a golden file of it pins a released format.
func JSONShape(prefix string, v any) string { return RenamedJSONShape(prefix, reflect.TypeOf(v), nil) }

// RenamedJSONShape is JSONShape for a type that is encoded with other names.
func RenamedJSONShape(prefix string, t reflect.Type, names jsonrename.Names) string {
	lines := shapeOf(prefix, t, "", names)
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "\n") + "\n"
}

func shapeOf(path string, t reflect.Type, options string, names jsonrename.Names) (lines []string) {
	leaf := func(kind string) []string {
		return []string{strings.TrimSpace(fmt.Sprint(path, " ", kind, " ", options))}
	}
	switch {
	case t.Kind() == reflect.Pointer:
		return shapeOf(path, t.Elem(), strings.TrimSpace("nullable "+options), names)
	case t == reflect.TypeFor[json.RawMessage](), t.Kind() == reflect.Interface:
		return leaf("any")
	case t.Implements(reflect.TypeFor[interface{ MarshalText() ([]byte, error) }]()):
		return leaf("string")
	case t.Kind() == reflect.Slice:
		return append(leaf("array"), shapeOf(path+"[]", t.Elem(), "", names)...)
	case t.Kind() == reflect.Map:
		return append(leaf("object"), shapeOf(path+".*", t.Elem(), "", names)...)
	case t.Kind() != reflect.Struct:
		return leaf(t.Kind().String())
	}
	for _, f := range names.Fields(t) {
		lines = append(lines, shapeOf(path+"."+f.OtherName, f.Type, f.Options, names)...)
	}
	return append(lines, leaf("object")...)
}
