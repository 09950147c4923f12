package variable

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config/ascii"
	"github.com/weir-lb/weir/lb/errorlog"
)

// Source is what values are read from: one request or one stream session.
// A Source is used by one goroutine at a time.
type Source interface {
	// Arena lends the memory for computed values; it lives as long as the
	// source itself.
	Arena() *Arena
	// Memo is the memory of the variable that holds this slot: its value once
	// it was computed (map) or set (set, named captures).
	Memo(slot int) *Memo
	// Budget bounds the evaluation of the source's variables.
	Budget() *Budget
	// LogError writes a line to the source's error log.
	LogError(level errorlog.Level, message string)
}

// Memo remembers one variable's value for the life of its source.
type Memo struct {
	Value []byte
	Known bool // the value was computed or set
	Found bool // false: the variable has no value (logs print "-")
	owned bool // Value is a private copy
}

// Own replaces the value with a private copy, unless it is one already, and returns the number of bytes copied.
func (m *Memo) Own() int {
	if m.owned || len(m.Value) == 0 {
		return 0
	}
	m.Value, m.owned = bytes.Clone(m.Value), true
	return len(m.Value)
}

// Getter returns a view of a variable's value, valid as long as the source;
// found is false where the variable has no value. It must not keep or change
// the bytes it returns.
type Getter func(s Source) (value []byte, found bool)

// Setter changes a variable that may be assigned (`set $args …`).
type Setter func(s Source, value []byte)

// Variable is one named value of a Table.
type Variable struct {
	Name string
	Get  Getter
	Set  Setter // nil: read only
}

// Prefix makes the getter of a variable of a family such as `$http_…`; rest is
// the name behind the prefix.
type Prefix func(rest string) Variable

// Table holds the variables of one configuration. It is filled and read while
// a configuration is compiled, by one goroutine.
type Table struct {
	names    map[string]*Variable
	prefixes map[string]Prefix
	slots    int
	slow     []*Regex
	used     map[string]bool      // names that were looked up
	members  map[string]*Variable // of families, as far as they were looked up
}

// NewTable returns an empty table.
func NewTable() *Table {
	return &Table{names: map[string]*Variable{}, prefixes: map[string]Prefix{}, used: map[string]bool{}, members: map[string]*Variable{}}
}

// Add puts a variable into the table; a later one of the same name replaces it.
func (t *Table) Add(v Variable) {
	t.names[ascii.ToLower(v.Name)] = &v
}

// AddPrefix puts a family of variables into the table, named by what its
// names begin with, such as "http_".
func (t *Table) AddPrefix(prefix string, p Prefix) {
	t.prefixes[prefix] = p
}

// AddCached puts in a variable whose getter runs at most once per source; its
// value is remembered in a slot of its own. It returns the variable's getter.
func (t *Table) AddCached(name string, get Getter) Getter {
	slot := t.NewSlot()
	cached := func(s Source) ([]byte, bool) {
		m := s.Memo(slot)
		if !m.Known {
			m.Value, m.Found = get(s)
			m.Known = true
		}
		return m.Value, m.Found
	}
	t.Add(Variable{Name: name, Get: cached})
	return cached
}

// AddDerived is AddCached for a variable that evaluates other variables or regular expressions; see Guard.
func (t *Table) AddDerived(name string, get Getter) {
	t.Add(Variable{Name: name, Get: derived(name, get, t.NewSlot(), false)})
}

// derived returns a guarded getter that prefers the value in a slot. It stores its result there, unless the
// variable is volatile or the evaluation has failed.
func derived(name string, get Getter, slot int, volatile bool) Getter {
	get = Guard(name, get)
	return func(s Source) ([]byte, bool) {
		m := s.Memo(slot)
		if m.Known {
			return m.Value, m.Found
		}
		b := s.Budget()
		marks := b.volatile
		value, found := get(s)
		*m = Memo{} // a named capture may have assigned it meanwhile
		if !volatile && b.volatile == marks && !b.failed && !slices.Contains(b.active, name) {
			*m = Memo{Value: value, Known: true, Found: found}
		}
		return value, found
	}
}

// AddBlock puts in the variable of a map, geo or split_clients block: computed
// once per source, unless `set` gave it a value before. It takes the place of
// an earlier one that can be assigned; a name that is read only is an error in
// nginx's words.
func (t *Table) AddBlock(name string, get Getter) error { return t.addBlock(name, get, false) }

// addBlock is AddBlock; a volatile variable is computed at every use.
func (t *Table) addBlock(name string, get Getter, volatile bool) error {
	if v, ok := t.names[ascii.ToLower(name)]; ok && v.Set == nil {
		return duplicate(name)
	}
	slot := t.NewSlot()
	t.Add(Variable{Name: name, Get: derived(name, get, slot, volatile), Set: assign(slot)})
	return nil
}

func duplicate(name string) error { return fmt.Errorf("the duplicate %q variable", name) }

// assign is the setter of the variable that holds a slot.
func assign(slot int) Setter {
	return func(s Source, value []byte) { *s.Memo(slot) = Memo{Value: value, Known: true, Found: true} }
}

// AddAssigned returns the variable that `set`, a named capture or a module
// assigns at run time. Before the first assignment it is empty, or has the
// request's own value if it belongs to a family such as `$arg_…`. A name that
// can be assigned already is returned as it is; one that is read only is an
// error in nginx's words.
func (t *Table) AddAssigned(name string) (*Variable, error) {
	if v, ok := t.names[ascii.ToLower(name)]; ok {
		if v.Set == nil {
			return nil, duplicate(name)
		}
		return v, nil
	}
	slot, member := t.NewSlot(), t.member(ascii.ToLower(name))
	t.Add(Variable{
		Name: name,
		Get: func(s Source) ([]byte, bool) {
			m := s.Memo(slot)
			if !m.Known && member != nil {
				return member.Get(s)
			}
			return m.Value, m.Found
		},
		Set: assign(slot),
	})
	return t.names[ascii.ToLower(name)], nil
}

// NewSlot reserves a Memo in every source.
func (t *Table) NewSlot() int {
	t.slots++
	return t.slots - 1
}

// Names returns the sorted names of all variables, and the prefixes of all families.
func (t *Table) Names() (variables, prefixes []string) {
	return slices.Sorted(maps.Keys(t.names)), slices.Sorted(maps.Keys(t.prefixes))
}

// Slots is how many memos a source needs.
func (t *Table) Slots() int { return t.slots }

// SlowRegexes lists the expressions compiled with this table that run on the
// backtracking engine.
func (t *Table) SlowRegexes() []*Regex { return t.slow }

// Used tells whether one of the names was looked up, so that what only these
// variables need can be spared.
func (t *Table) Used(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return t.used[name] })
}

// Find is Lookup for requests, whose pages may name what the configuration does not. It does not change the
// table, and is safe for concurrent use once the configuration is compiled.
func (t *Table) Find(name string) (*Variable, bool) {
	lower := ascii.ToLower(name)
	v := cmp.Or(t.names[lower], t.members[lower])
	if v == nil {
		v = t.member(lower)
	}
	return v, v != nil
}

// Lookup finds a variable by its name without the dollar sign; names are not
// case-sensitive.
func (t *Table) Lookup(name string) (*Variable, error) {
	lower := ascii.ToLower(name)
	t.used[lower] = true
	v, ok := t.Find(lower)
	if !ok {
		return nil, fmt.Errorf("unknown %q variable", name)
	}
	if t.names[lower] == nil {
		t.members[lower] = v
	}
	return v, nil
}

// member returns a new variable of the family with the longest matching prefix, or nil if there is none.
func (t *Table) member(lower string) *Variable {
	best := ""
	for p := range t.prefixes {
		if strings.HasPrefix(lower, p) && len(lower) > len(p) && len(p) > len(best) {
			best = p
		}
	}
	if best == "" && t.prefixes[lower] == nil {
		return nil
	}
	v := Variable{Get: func(Source) ([]byte, bool) { return nil, false }} // as $arg_ is
	if best != "" {
		v = t.prefixes[best](lower[len(best):])
	}
	v.Name = lower
	return &v
}
