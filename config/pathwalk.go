package config

import (
	"reflect"
	"strings"
	"unsafe"
)

// visitPaths calls visit for each string in the model that starts with a slash. It follows exported fields, slices and pointers, but
// no maps or arrays. It skips fields with the tag files:"-", whose contents take effect only where something else refers to them.
func visitPaths(c *Config, visit func(*string)) {
	w := pathWalker{visit: visit, layouts: map[reflect.Type]*typeLayout{}}
	w.walk(unsafe.Pointer(c), w.layoutOf(reflect.TypeFor[Config]()))
}

// pathWalker holds the state of visitPaths.
type pathWalker struct {
	visit   func(*string)
	layouts map[reflect.Type]*typeLayout
}

// typeLayout lists the parts of a type that can lead to a string, including those of nested structs. A walk with reflect.Value
// would add up to 50% to the load time of a large configuration.
type typeLayout struct {
	size    uintptr
	fields  []fieldLayout
	visited map[unsafe.Pointer]bool // the values of this type that a pointer has led to; most blocks share their settings
}

// fieldLayout describes a string, pointer, slice or interface.
type fieldLayout struct {
	offset uintptr
	kind   reflect.Kind
	typ    reflect.Type
	elem   *typeLayout // of a pointer or slice
}

func (w *pathWalker) layoutOf(t reflect.Type) *typeLayout {
	layout := w.layouts[t]
	if layout == nil {
		layout = &typeLayout{size: t.Size(), visited: map[unsafe.Pointer]bool{}}
		w.layouts[t] = layout // before its fields, which may refer to t
		w.addFields(layout, t, 0)
	}
	return layout
}

func (w *pathWalker) addFields(layout *typeLayout, t reflect.Type, offset uintptr) {
	field := fieldLayout{offset: offset, kind: t.Kind(), typ: t}
	switch field.kind {
	case reflect.String, reflect.Interface:
		layout.fields = append(layout.fields, field)
	case reflect.Pointer, reflect.Slice:
		field.elem = w.layoutOf(t.Elem())
		layout.fields = append(layout.fields, field)
	case reflect.Struct:
		for f := range t.Fields() {
			if f.IsExported() && f.Tag.Get("files") != "-" && f.Type != reflect.TypeFor[Pos]() {
				w.addFields(layout, f.Type, offset+f.Offset)
			}
		}
	}
}

// walk visits the paths of a value, which must have the layout.
func (w *pathWalker) walk(value unsafe.Pointer, layout *typeLayout) {
	for _, f := range layout.fields {
		field := unsafe.Add(value, f.offset)
		switch f.kind {
		case reflect.String:
			if path := (*string)(field); strings.HasPrefix(*path, "/") {
				w.visit(path)
			}
		case reflect.Pointer:
			w.walkOnce(*(*unsafe.Pointer)(field), f.elem)
		case reflect.Slice:
			list := *(*[]struct{})(field) // all slices have the same header
			for i := 0; i < len(list) && len(f.elem.fields) > 0; i++ {
				w.walk(unsafe.Add(unsafe.Pointer(unsafe.SliceData(list)), uintptr(i)*f.elem.size), f.elem)
			}
		case reflect.Interface:
			if v := reflect.NewAt(f.typ, field).Elem().Elem(); v.Kind() == reflect.Pointer {
				w.walkOnce(v.UnsafePointer(), w.layoutOf(v.Type().Elem()))
			}
		}
	}
}

// walkOnce is like walk for the target of a pointer, which may be nil or shared.
func (w *pathWalker) walkOnce(value unsafe.Pointer, layout *typeLayout) {
	if value != nil && !layout.visited[value] {
		layout.visited[value] = true
		w.walk(value, layout)
	}
}
