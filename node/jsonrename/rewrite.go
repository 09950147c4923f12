package jsonrename

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
)

// rewriter changes the member names of JSON text, guided by the Go type that the text encodes. It keeps the members' order.
type rewriter struct {
	names   Names
	restore bool // replace the other names with those of the json tags, not the reverse
	fields  map[reflect.Type][]Field
	renamed map[reflect.Type]bool
}

func (n Names) newRewriter(restore bool) *rewriter {
	return &rewriter{names: n, restore: restore, fields: map[reflect.Type][]Field{}, renamed: map[reflect.Type]bool{}}
}

func (r *rewriter) fieldsOf(t reflect.Type) []Field {
	list, known := r.fields[t]
	if !known {
		list = r.names.Fields(t)
		r.fields[t] = list
	}
	return list
}

// isRenamed reports whether a value of type t can contain a renamed field.
func (r *rewriter) isRenamed(t reflect.Type) bool {
	if r.names == nil || t == nil {
		return false
	}
	renamed, known := r.renamed[t]
	if !known {
		renamed = r.reachesRenamedField(t, map[reflect.Type]bool{})
		r.renamed[t] = renamed
	}
	return renamed
}

func (r *rewriter) reachesRenamedField(t reflect.Type, visited map[reflect.Type]bool) bool {
	if visited[t] {
		return false
	}
	visited[t] = true
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return r.reachesRenamedField(t.Elem(), visited)
	case reflect.Struct:
		return slices.ContainsFunc(r.fieldsOf(t), func(f Field) bool {
			return f.OtherName != f.Name || r.reachesRenamedField(f.Type, visited)
		})
	}
	return false
}

// rewrite returns text, which must be valid JSON, with the members renamed.
func (r *rewriter) rewrite(text []byte, t reflect.Type) []byte {
	return r.appendValue(make([]byte, 0, len(text)), &scanner{text: text}, t)
}

// appendValue appends the next value of in to out. A value that does not have the shape of t is copied.
func (r *rewriter) appendValue(out []byte, in *scanner, t reflect.Type) []byte {
	if !r.isRenamed(t) {
		return append(out, in.value()...)
	}
	t = indirect(t)
	isList := t.Kind() == reflect.Slice || t.Kind() == reflect.Array
	opening := byte('{')
	closing := byte('}')
	if isList {
		opening = '['
		closing = ']'
	}
	if !in.consume(opening) {
		return append(out, in.value()...)
	}
	out = append(out, opening)
	for !in.consume(closing) {
		if isList {
			out = append(r.appendValue(out, in, t.Elem()), ',')
		} else {
			out = r.appendMember(out, in, t)
		}
		in.consume(',')
	}
	return append(bytes.TrimSuffix(out, []byte(",")), closing)
}

// appendMember appends the next member of a map or struct, and a comma, unless the member is dropped.
func (r *rewriter) appendMember(out []byte, in *scanner, container reflect.Type) []byte {
	quoted := in.value()
	in.consume(':')
	var t reflect.Type // nil for an unknown member
	if container.Kind() == reflect.Map {
		t = container.Elem()
	} else if f := r.findField(container, quoted); f != nil {
		if r.restore && !strings.EqualFold(f.OtherName, unquote(quoted)) { // only the json tag has this name
			in.value()
			return out
		}
		t = f.Type
		quoted = []byte(`"` + f.OtherName + `"`)
		if r.restore {
			quoted = []byte(`"` + f.Name + `"`)
		}
	}
	out = append(append(out, quoted...), ':')
	return append(r.appendValue(out, in, t), ',')
}

// findField returns the field that has the name of a member, or nil. When restoring, it prefers the other names, and like package
// json it ignores case.
func (r *rewriter) findField(owner reflect.Type, quoted []byte) *Field {
	name := unquote(quoted)
	list := r.fieldsOf(owner)
	i := -1
	if r.restore {
		i = slices.IndexFunc(list, func(f Field) bool { return strings.EqualFold(f.OtherName, name) })
	}
	if i < 0 {
		i = slices.IndexFunc(list, func(f Field) bool { return f.Name == name || (r.restore && strings.EqualFold(f.Name, name)) })
	}
	if i < 0 {
		return nil
	}
	return &list[i]
}
