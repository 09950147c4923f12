// Package jsonrename encodes and decodes Go values with other JSON names than those in their json tags. One type can so
// serve an interface with standard names and a released format that must keep its old ones.
package jsonrename

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
)

// Names returns the other JSON name of a field of the struct type owner. It returns "" if the field keeps its name. A nil Names
// renames nothing.
//
// Only static types are followed: the fields of a value in an interface keep their names.
type Names func(owner reflect.Type, field reflect.StructField) string

// Wire names the fields of stored and node-to-node formats: a tag such as `wire:"why"` overrides the json tag.
var Wire Names = func(_ reflect.Type, field reflect.StructField) string { return field.Tag.Get("wire") }

// Field is a member of the JSON object of a struct.
type Field struct {
	Name      string // from the json tag
	OtherName string // from Names; equal to Name if the field is not renamed
	Type      reflect.Type
	Options   string // from the json tag, such as "omitempty"
}

// Fields returns the JSON members of the struct type t, including those of embedded structs.
func (n Names) Fields(t reflect.Type) []Field {
	var own, promoted []Field
	for field := range t.Fields() {
		name, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		inner := indirect(field.Type)
		switch {
		case name == "-":
		case field.Anonymous && name == "" && inner.Kind() == reflect.Struct:
			promoted = append(promoted, n.Fields(inner)...)
		case field.IsExported():
			f := Field{Name: cmp.Or(name, field.Name), Type: field.Type, Options: options}
			if n != nil {
				f.OtherName = n(t, field)
			}
			f.OtherName = cmp.Or(f.OtherName, f.Name)
			own = append(own, f)
		}
	}
	promoted = slices.DeleteFunc(promoted, func(p Field) bool {
		return slices.ContainsFunc(own, func(f Field) bool { return f.Name == p.Name })
	})
	return append(own, promoted...)
}

func indirect(t reflect.Type) reflect.Type {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t
}

// Value returns a value that package json encodes like v, but with the other names.
func (n Names) Value(v any) any {
	r := n.newRewriter(false)
	if v == nil || !r.isRenamed(reflect.TypeOf(v)) {
		return v
	}
	return renamedValue{value: v, rewriter: r}
}

type renamedValue struct {
	value    any
	rewriter *rewriter
}

// MarshalJSON implements json.Marshaler.
func (v renamedValue) MarshalJSON() ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // the calling encoder decides
	if err := encoder.Encode(v.value); err != nil {
		return nil, err
	}
	return v.rewriter.rewrite(text.Bytes(), reflect.TypeOf(v.value)), nil
}

// Marshal is json.Marshal with the other names.
func (n Names) Marshal(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	if r := n.newRewriter(false); r.isRenamed(reflect.TypeOf(v)) {
		text = r.rewrite(text, reflect.TypeOf(v))
	}
	return text, nil
}

// Unmarshal is json.Unmarshal for text with the other names.
func (n Names) Unmarshal(text []byte, into any) error {
	return json.Unmarshal(n.Restore(text, reflect.TypeOf(into)), into)
}

// Restore replaces the other names in text, a value of type t, with those of the json tags. It returns invalid JSON unchanged,
// for the decoder to report. A member that has the json tag's name of a renamed field is unknown in the other format, and is dropped.
func (n Names) Restore(text []byte, t reflect.Type) []byte {
	r := n.newRewriter(true)
	if !r.isRenamed(t) || !json.Valid(text) {
		return text
	}
	return r.rewrite(text, t)
}
