package variable

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/errorlog"
)

// Source is the request or stream session from which variables are read. It is used by one goroutine at a time.
type Source interface {
	// Arena returns the allocator for computed values, which has the same lifetime as the source.
	Arena() *Arena
	// Memo returns the stored value of the variable with this slot, whether computed (map) or assigned (set, named
	// captures).
	Memo(slot int) *Memo
	// Budget bounds the evaluation of the source's variables.
	Budget() *Budget
	// LogError writes a line to the source's error log.
	LogError(level errorlog.Level, message string)
}

// Memo caches one variable's value for the lifetime of its source.
type Memo struct {
	Value []byte
	Valid bool // the value was computed or set
	Found bool // false if the variable has no value (logged as "-")
	owned bool // Value is a private copy
}

// CloneValue replaces the value with a private copy, unless it is one already, and returns the number of bytes copied.
func (m *Memo) CloneValue() int {
	if m.owned || len(m.Value) == 0 {
		return 0
	}
	m.Value, m.owned = bytes.Clone(m.Value), true
	return len(m.Value)
}

// Getter returns a variable's value, which is valid for the lifetime of the source. found is false if the variable has
// no value. A Getter must not retain or modify the bytes that it returns.
type Getter func(s Source) (value []byte, found bool)

// Setter assigns a variable (`set $args …`).
type Setter func(s Source, value []byte)

// Variable is a named entry of a Table.
type Variable struct {
	Name string
	Get  Getter
	Set  Setter // nil if read-only
}

// PrefixFunc creates a prefix variable such as `$http_…`; rest is the part of the name after the prefix.
type PrefixFunc func(rest string) Variable

// Table holds the variables of one configuration. It is filled and read while
// a configuration is compiled, by one goroutine.
type Table struct {
	names       map[string]*Variable
	prefixes    map[string]PrefixFunc
	slots       int
	slowRegexes []*Regex
	used        map[string]bool      // names passed to Lookup
	prefixed    map[string]*Variable // prefix variables created by Lookup
}

// NewTable returns an empty table.
func NewTable() *Table {
	return &Table{names: map[string]*Variable{}, prefixes: map[string]PrefixFunc{}, used: map[string]bool{}, prefixed: map[string]*Variable{}}
}

// Add registers a variable, replacing any with the same name.
func (t *Table) Add(v Variable) {
	t.names[ascii.ToLower(v.Name)] = &v
}

// AddPrefix registers all variables whose names start with prefix, such as "http_".
func (t *Table) AddPrefix(prefix string, p PrefixFunc) {
	t.prefixes[prefix] = p
}

// AddCached registers a variable whose getter runs at most once per source, and returns the caching getter.
func (t *Table) AddCached(name string, get Getter) Getter {
	slot := t.NewSlot()
	cached := func(s Source) ([]byte, bool) {
		m := s.Memo(slot)
		if !m.Valid {
			m.Value, m.Found = get(s)
			m.Valid = true
		}
		return m.Value, m.Found
	}
	t.Add(Variable{Name: name, Get: cached})
	return cached
}

// AddDerived is AddCached for a variable that evaluates other variables or regular expressions; see Guard.
func (t *Table) AddDerived(name string, get Getter) {
	t.Add(Variable{Name: name, Get: derivedGetter(name, get, t.NewSlot(), false)})
}

// derivedGetter wraps get with Guard and caches its result in slot, unless the variable is volatile or the evaluation
// has failed.
func derivedGetter(name string, get Getter, slot int, volatile bool) Getter {
	get = Guard(name, get)
	return func(s Source) ([]byte, bool) {
		m := s.Memo(slot)
		if m.Valid {
			return m.Value, m.Found
		}
		b := s.Budget()
		marks := b.volatile
		value, found := get(s)
		*m = Memo{} // a named capture may have assigned it meanwhile
		if !volatile && b.volatile == marks && !b.failed && !slices.Contains(b.active, name) {
			*m = Memo{Value: value, Valid: true, Found: found}
		}
		return value, found
	}
}

// AddBlock registers the variable of a map, geo or split_clients block. It is computed once per source, unless `set`
// has already assigned it. It replaces an assignable variable of the same name; for a read-only one, AddBlock returns
// nginx's error.
func (t *Table) AddBlock(name string, get Getter) error { return t.addBlock(name, get, false) }

// addBlock implements AddBlock. A volatile variable is recomputed on every use.
func (t *Table) addBlock(name string, get Getter, volatile bool) error {
	if v, ok := t.names[ascii.ToLower(name)]; ok && v.Set == nil {
		return duplicateError(name)
	}
	slot := t.NewSlot()
	t.Add(Variable{Name: name, Get: derivedGetter(name, get, slot, volatile), Set: slotSetter(slot)})
	return nil
}

func duplicateError(name string) error { return fmt.Errorf("the duplicate %q variable", name) }

// slotSetter returns a Setter that stores the value in slot.
func slotSetter(slot int) Setter {
	return func(s Source, value []byte) { *s.Memo(slot) = Memo{Value: value, Valid: true, Found: true} }
}

// AddAssignable registers and returns a variable that `set`, a named capture or a module assigns at run time. Until
// then it is empty or, for a prefix variable such as `$arg_…`, has the request's value. An existing assignable variable
// is returned unchanged; for a read-only one, AddAssignable returns nginx's error.
func (t *Table) AddAssignable(name string) (*Variable, error) {
	if v, ok := t.names[ascii.ToLower(name)]; ok {
		if v.Set == nil {
			return nil, duplicateError(name)
		}
		return v, nil
	}
	slot, prefixed := t.NewSlot(), t.newPrefixVariable(ascii.ToLower(name))
	t.Add(Variable{
		Name: name,
		Get: func(s Source) ([]byte, bool) {
			m := s.Memo(slot)
			if !m.Valid && prefixed != nil {
				return prefixed.Get(s)
			}
			return m.Value, m.Found
		},
		Set: slotSetter(slot),
	})
	return t.names[ascii.ToLower(name)], nil
}

// NewSlot reserves a Memo in every source.
func (t *Table) NewSlot() int {
	t.slots++
	return t.slots - 1
}

// Names returns the sorted variable names and the sorted prefixes.
func (t *Table) Names() (variables, prefixes []string) {
	return slices.Sorted(maps.Keys(t.names)), slices.Sorted(maps.Keys(t.prefixes))
}

// Slots returns the number of memos that a source needs.
func (t *Table) Slots() int { return t.slots }

// SlowRegexes returns the expressions compiled with this table that need the backtracking engine.
func (t *Table) SlowRegexes() []*Regex { return t.slowRegexes }

// Used reports whether any of the names has been looked up, so that callers can skip work that only these variables
// need.
func (t *Table) Used(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return t.used[name] })
}

// Find is like Lookup, but for use at request time: SSI pages can use variables that the configuration does not. It
// does not modify the table and is safe for concurrent use once the configuration is compiled.
func (t *Table) Find(name string) (*Variable, bool) {
	lower := ascii.ToLower(name)
	v := cmp.Or(t.names[lower], t.prefixed[lower])
	if v == nil {
		v = t.newPrefixVariable(lower)
	}
	return v, v != nil
}

// Lookup returns the variable with the given case-insensitive name, written without the dollar sign.
func (t *Table) Lookup(name string) (*Variable, error) {
	lower := ascii.ToLower(name)
	t.used[lower] = true
	v, ok := t.Find(lower)
	if !ok {
		return nil, fmt.Errorf("unknown %q variable", name)
	}
	if t.names[lower] == nil {
		t.prefixed[lower] = v
	}
	return v, nil
}

// newPrefixVariable creates a variable for the longest matching prefix, or returns nil if none matches.
func (t *Table) newPrefixVariable(lower string) *Variable {
	best := ""
	for p := range t.prefixes {
		if strings.HasPrefix(lower, p) && len(lower) > len(p) && len(p) > len(best) {
			best = p
		}
	}
	if best == "" && t.prefixes[lower] == nil {
		return nil
	}
	v := Variable{Get: func(Source) ([]byte, bool) { return nil, false }} // a bare prefix such as $arg_ has no value
	if best != "" {
		v = t.prefixes[best](lower[len(best):])
	}
	v.Name = lower
	return &v
}
