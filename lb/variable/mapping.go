package variable

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// Mapping is a compiled map block: a variable whose value is looked up by the value of a template.
type Mapping struct {
	conf            *config.Map
	nameConflictErr error // set if the variable's name is already taken; Compile returns it
	keyTemplate     *Template
	hosts           HostMap[*Template] // the map's non-regex keys, if it has the `hostnames` parameter
	exactEntries    map[string]*Template
	maxKeyLen       int // length of the longest key in exactEntries
	regexes         []regexEntry
	numericRanges   []rangeEntry // the entries of a num_map block; single numbers come before ranges
	defaultValue    *Template
}

type rangeEntry struct {
	low, high uint64
	value     *Template
}

type regexEntry struct {
	regex *Regex
	value *Template
}

// NewMapping declares a map's variable, so that templates can refer to it regardless of their order in the file.
// Compile must be called before the variable is read.
func NewMapping(t *Table, conf *config.Map) *Mapping {
	m := &Mapping{conf: conf, exactEntries: map[string]*Template{}}
	m.nameConflictErr = t.addMappedVariable(conf.Name, m.get, conf.Volatile)
	return m
}

// Compile compiles the map's templates and regular expressions. All variables that they use must already be in the
// table.
func (m *Mapping) Compile(t *Table) (err error) {
	if m.nameConflictErr != nil {
		return m.conf.Pos.Errorf("%v", m.nameConflictErr)
	}
	m.keyTemplate, err = CompileConfig(t, m.conf.Source)
	if err != nil {
		return err
	}
	for i := range m.conf.Entries {
		if err := m.addEntry(t, &m.conf.Entries[i]); err != nil {
			return err
		}
	}
	slices.SortStableFunc(m.numericRanges, func(a, b rangeEntry) int { return min(int(a.high-a.low), 1) - min(int(b.high-b.low), 1) })
	m.defaultValue, err = CompileConfig(t, m.conf.Default)
	return err
}

// addEntry compiles one entry. The regular expression comes first because the value may refer to its named groups.
func (m *Mapping) addEntry(t *Table, e *config.MapEntry) error {
	var regex *Regex
	if e.Regex != nil {
		var err error
		regex, err = CompileRegex(t, *e.Regex)
		if err != nil {
			return err
		}
	}
	value, err := CompileConfig(t, e.Value)
	if err != nil {
		return err
	}
	switch {
	case m.conf.Numeric:
		m.numericRanges = append(m.numericRanges, rangeEntry{e.Low, e.High, value})
		return nil
	case regex != nil:
		m.regexes = append(m.regexes, regexEntry{regex, value})
		return nil
	case m.conf.Hostnames:
		if m.hosts.Add(e.Key, value) {
			return nil
		}
	default:
		m.maxKeyLen = max(m.maxKeyLen, len(e.Key))
		if addIfAbsent(m.exactEntries, e.Key, value) {
			return nil
		}
	}
	return e.Pos.Errorf("conflicting parameter %q", e.Key)
}

func (m *Mapping) get(s Source) ([]byte, bool) {
	key := m.keyTemplate.Value(s)
	if m.conf.Numeric {
		return m.lookupNumber(key).Value(s), true
	}
	value, found := m.lookupLiteral(s, key)
	if !found {
		value = m.lookupRegex(s, key)
	}
	return value.Value(s), true
}

// lookupNumber returns the value for a numeric key, or the default if key is not a number or has no entry.
func (m *Mapping) lookupNumber(key []byte) *Template {
	if n, err := strconv.ParseUint(string(key), 10, 64); err == nil {
		for i := range m.numericRanges {
			if e := &m.numericRanges[i]; e.low <= n && n <= e.high {
				return e.value
			}
		}
	}
	return m.defaultValue
}

// lookupLiteral looks up key among the non-regex entries, ignoring case.
func (m *Mapping) lookupLiteral(s Source, key []byte) (*Template, bool) {
	if m.conf.Hostnames {
		return m.hosts.Find(toLower(s, bytes.TrimSuffix(key, []byte("."))))
	}
	if len(key) > m.maxKeyLen {
		return nil, false
	}
	if value, ok := m.exactEntries[string(key)]; ok {
		return value, true
	}
	value, ok := m.exactEntries[string(toLower(s, key))]
	return value, ok
}

// lookupRegex returns the value of the first matching regular expression, or the default.
func (m *Mapping) lookupRegex(s Source, key []byte) *Template {
	for i := range m.regexes {
		if m.regexes[i].regex.Match(s, key) {
			return m.regexes[i].value
		}
	}
	return m.defaultValue
}

// toLower returns b in lower case. It copies b only if necessary.
func toLower(s Source, b []byte) []byte {
	for i, c := range b {
		if 'A' > c || c > 'Z' {
			continue
		}
		if !ReserveBytes(s, len(b)) {
			return nil
		}
		low := s.Arena().Copy(b)
		for ; i < len(low); i++ {
			low[i] = ascii.LowerByte(low[i])
		}
		return low
	}
	return b
}
