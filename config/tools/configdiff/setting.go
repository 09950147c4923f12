package configdiff

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unsafe"

	"github.com/weir-lb/weir/config"
)

// value is the arguments of a directive, or one element of a list.
type value struct {
	text string
	id   string // like text, with what the names stand for in place of the names
	refs []*definition
}

func literal(text string) value { return value{text: text, id: text} }

// join concatenates the values that are not empty.
func join(separator string, parts ...value) (v value) {
	var texts, ids []string
	for _, p := range parts {
		if p.text != "" {
			texts = append(texts, p.text)
			ids = append(ids, p.id)
			v.refs = append(v.refs, p.refs...)
		}
	}
	v.text = strings.Join(texts, separator)
	v.id = strings.Join(ids, separator)
	return v
}

// setting is what one line of the report compares. The order of its values matters, and that of settings does not.
type setting struct {
	name   string
	values []value
}

// settings holds settings by their names in a normal form.
type settings map[string]setting

func (s settings) add(key, name string, v value) {
	if v.text != "" {
		s[key] = setting{name: name, values: append(s[key].values, v)}
	}
}

// fieldChange is a change with the field that has it.
type fieldChange struct {
	Change
	field *field
}

// The keys under which results are cached, since most blocks share their settings and lists with others.
type (
	structPair struct {
		before, after any
		prefix        string
	}
	listPair struct {
		field         *field
		before, after listID
		prefix        string
	}
)

// listID is equal for a slice or map and for those that inherit it unchanged.
type listID struct {
	first  unsafe.Pointer
	length int
}

func listIDOf(list reflect.Value) listID {
	return listID{first: list.UnsafePointer(), length: list.Len()}
}

// compareStructs takes two pointers to structs of the model. prefix replaces the "*" in the names of directives.
// If applies is not nil, it selects the fields.
func (c *comparison) compareStructs(before, after any, prefix string, applies func(*field) bool) (changes []Change) {
	key := structPair{before: before, after: after, prefix: prefix}
	all, known := c.structs[key]
	if !known {
		a := reflect.ValueOf(before).Elem()
		b := reflect.ValueOf(after).Elem()
		for _, f := range fieldsOf(a.Type()) {
			for _, change := range c.compareField(f, a.FieldByIndex(f.index), b.FieldByIndex(f.index), prefix) {
				all = append(all, fieldChange{Change: change, field: f})
			}
		}
		c.structs[key] = all
	}
	for _, change := range all {
		if applies == nil || applies(change.field) {
			changes = append(changes, change.Change)
		}
	}
	return changes
}

func (c *comparison) compareField(f *field, a, b reflect.Value, prefix string) []Change {
	if isPlainlyEqual(f, a, b) {
		return nil
	}
	key := listPair{field: f, prefix: prefix}
	isList := a.Kind() == reflect.Slice || a.Kind() == reflect.Map
	if isList {
		key.before = listIDOf(a)
		key.after = listIDOf(b)
		if changes, known := c.lists[key]; known {
			return changes
		}
	}
	changes := c.compareSettings(c.before.settingsOf(f, a, prefix), c.after.settingsOf(f, b, prefix))
	for i := range changes {
		changes[i].Category = f.category
		if f.category == Access {
			changes[i].Effect = effectOf(f, changes[i])
		}
	}
	if isList {
		c.lists[key] = changes
	}
	return changes
}

// isPlainlyEqual reports whether two fields are equal and refer to nothing. Most are, and need not be formatted.
func isPlainlyEqual(f *field, a, b reflect.Value) bool {
	switch {
	case a.CanInt() || a.CanUint() || a.Kind() == reflect.Bool:
		return a.Equal(b)
	case a.Kind() == reflect.String:
		return a.Len() == 0 && b.Len() == 0
	case a.Kind() == reflect.Slice:
		return a.Len() == 0 && b.Len() == 0
	case f.isText:
		return a.Addr().Interface().(*config.Text).IsZero() && b.Addr().Interface().(*config.Text).IsZero()
	}
	return a.IsZero() && b.IsZero()
}

// compareSettings returns changes without a category.
func (c *comparison) compareSettings(before, after settings) (changes []Change) {
	for _, key := range sortedKeys(before, after) {
		name := cmp.Or(after[key].name, before[key].name)
		changes = append(changes, c.compareValues(name, before[key].values, after[key].values)...)
	}
	return changes
}

// compareValues returns the change of a setting's text, and those of the definitions that it refers to.
func (c *comparison) compareValues(name string, before, after []value) (changes []Change) {
	before, after = withoutCommon(before, after)
	if len(before)+len(after) == 0 {
		return nil
	}
	a := join("; ", before...)
	b := join("; ", after...)
	for i, old := range a.refs {
		j := slices.IndexFunc(b.refs, func(d *definition) bool { return d.title == old.title })
		if j < 0 && len(a.refs) == len(b.refs) && b.refs[i].kind == old.kind {
			j = i
		}
		if j < 0 {
			continue
		}
		for _, change := range c.compareDefinitions(old, b.refs[j]) {
			change.UsedBy = name
			if !slices.Contains(changes, change) {
				changes = append(changes, change)
			}
		}
	}
	if a.text != b.text || len(changes) == 0 {
		change := Change{Setting: name, Before: abridge(before), After: abridge(after)}
		if a.text == b.text {
			change.Detail = "a name in it stands for something else"
		}
		changes = slices.Insert(changes, 0, change)
	}
	return changes
}

func (c *comparison) compareDefinitions(before, after *definition) []Change {
	key := [2]*definition{before, after}
	changes, known := c.definitions[key]
	if known || before.id == after.id {
		return changes
	}
	c.definitions[key] = nil // definitions may refer to each other
	changes = c.compareSettings(before.settings, after.settings)
	for i := range changes {
		if changes[i].UsedBy == "" {
			changes[i].Setting = after.title + ": " + changes[i].Setting
		}
	}
	c.definitions[key] = changes
	return changes
}

// withoutCommon removes the values at the start and the end that both lists have. From long lists it also removes those in between,
// unless only their order differs.
func withoutCommon(a, b []value) (restOfA, restOfB []value) {
	a, b = trimCommon(a, b, hasSameID)
	if max(len(a), len(b)) <= maxValuesShown {
		return a, b
	}
	restOfA = subtract(a, b)
	restOfB = subtract(b, a)
	if len(restOfA)+len(restOfB) == 0 {
		return a, b
	}
	return restOfA, restOfB
}

// trimCommon removes the start and the end that two lists share.
func trimCommon[T any](a, b []T, equal func(a, b T) bool) (restOfA, restOfB []T) {
	for len(a) > 0 && len(b) > 0 && equal(a[0], b[0]) {
		a = a[1:]
		b = b[1:]
	}
	for len(a) > 0 && len(b) > 0 && equal(a[len(a)-1], b[len(b)-1]) {
		a = a[:len(a)-1]
		b = b[:len(b)-1]
	}
	return a, b
}

func subtract(list, other []value) []value {
	ids := map[string]bool{}
	for _, v := range other {
		ids[v.id] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(v value) bool { return ids[v.id] })
}

const maxValuesShown = 8

func abridge(list []value) string {
	if len(list) <= maxValuesShown {
		return join("; ", list...).text
	}
	return fmt.Sprintf("%s; and %d more", join("; ", list[:maxValuesShown]...).text, len(list)-maxValuesShown)
}
