package config

import (
	"reflect"
	"strings"
)

// visitPaths calls visit for each string in the model that starts with a slash. It follows exported fields, slices and pointers, but
// no maps or arrays. It skips fields with the tag files:"-", whose contents take effect only where something else refers to them.
func visitPaths(c *Config, visit func(setting reflect.Value)) {
	w := pathWalker{visit: visit, plans: map[reflect.Type]*walkPlan{}}
	w.walk(reflect.ValueOf(c), w.planFor(reflect.TypeOf(c)))
}

// pathWalker holds the state of visitPaths.
type pathWalker struct {
	visit func(reflect.Value)
	plans map[reflect.Type]*walkPlan
}

// walkPlan lists the parts of a type that can lead to a string, so that each type is inspected only once.
type walkPlan struct {
	fields  []fieldPlan      // of a struct
	elem    *walkPlan        // of a pointer or slice
	visited map[uintptr]bool // the targets of a pointer; most blocks share their settings
}

type fieldPlan struct {
	index int
	plan  *walkPlan
}

// planFor returns nil for a type that cannot lead to a path.
func (w *pathWalker) planFor(t reflect.Type) *walkPlan {
	plan, known := w.plans[t]
	if known || t == reflect.TypeFor[Pos]() {
		return plan
	}
	plan = &walkPlan{visited: map[uintptr]bool{}}
	w.plans[t] = plan // before its parts, which may refer to t
	switch t.Kind() {
	case reflect.String, reflect.Interface:
		return plan
	case reflect.Pointer, reflect.Slice:
		plan.elem = w.planFor(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if f.IsExported() && f.Tag.Get("files") != "-" && w.planFor(f.Type) != nil {
				plan.fields = append(plan.fields, fieldPlan{index: f.Index[0], plan: w.plans[f.Type]})
			}
		}
	}
	if plan.elem == nil && plan.fields == nil {
		w.plans[t] = nil
	}
	return w.plans[t]
}

func (w *pathWalker) walk(v reflect.Value, plan *walkPlan) {
	if plan == nil {
		return
	}
	switch v.Kind() {
	case reflect.String:
		if strings.HasPrefix(v.String(), "/") {
			w.visit(v)
		}
	case reflect.Struct:
		for _, f := range plan.fields {
			w.walk(v.Field(f.index), f.plan)
		}
	case reflect.Slice:
		for i := range v.Len() {
			w.walk(v.Index(i), plan.elem)
		}
	case reflect.Pointer:
		if !v.IsNil() && !plan.visited[v.Pointer()] {
			plan.visited[v.Pointer()] = true
			w.walk(v.Elem(), plan.elem)
		}
	case reflect.Interface:
		if target := v.Elem(); target.Kind() == reflect.Pointer {
			w.walk(target, w.planFor(target.Type()))
		}
	}
}
