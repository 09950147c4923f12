package consensus

import (
	"cmp"
	"encoding/json"
	"errors"
	"iter"
	"slices"
)

// table is an immutable sorted map: with and without return new tables. It is split into non-empty chunks, so that a
// write copies only one chunk and the list of chunks. With 10,000 servers and as many results, applying a write takes
// 0.04 ms, compared with 1.6 ms without chunks. That matters at startup, when a node replays thousands of log entries.
type table[K cmp.Ordered, V any] [][]tableEntry[K, V]

// tableEntry is a key and its value, as encoded in snapshots.
type tableEntry[K cmp.Ordered, V any] struct {
	Key   K  `json:"k"`
	Value *V `json:"v"`
}

// maxChunkLen is the maximum number of entries in a chunk.
const maxChunkLen = 128

// tableOf builds a table from sorted entries, without copying them.
func tableOf[K cmp.Ordered, V any](entries []tableEntry[K, V]) (t table[K, V]) {
	for chunk := range slices.Chunk(entries, maxChunkLen) {
		t = append(t, chunk)
	}
	return t
}

// All iterates over the entries in key order. The values must not be modified.
func (t table[K, V]) All() iter.Seq2[K, *V] {
	return func(yield func(K, *V) bool) {
		for _, chunk := range t {
			for _, p := range chunk {
				if !yield(p.Key, p.Value) {
					return
				}
			}
		}
	}
}

// MarshalJSON encodes the entries as one list.
func (t table[K, V]) MarshalJSON() ([]byte, error) { return json.Marshal(slices.Concat(t...)) }

// UnmarshalJSON decodes the output of MarshalJSON.
func (t *table[K, V]) UnmarshalJSON(text []byte) error {
	var entries []tableEntry[K, V]
	err := unmarshalStrict(text, &entries)
	if err == nil && !validEntries(entries) {
		err = errors.New("entries are out of order")
	}
	*t = tableOf(entries)
	return err
}

// Changes calls f, in key order, for each key whose value differs from that in before. A missing value is nil. Chunks
// that both tables share are skipped.
func (t table[K, V]) Changes(before table[K, V], f func(key K, old, now *V)) {
	was, is := unshared(before, t)
	for len(was) > 0 || len(is) > 0 {
		switch {
		case len(is) == 0 || len(was) > 0 && was[0].Key < is[0].Key:
			f(was[0].Key, was[0].Value, nil)
			was = was[1:]
		case len(was) == 0 || is[0].Key < was[0].Key:
			f(is[0].Key, nil, is[0].Value)
			is = is[1:]
		default:
			if was[0].Value != is[0].Value {
				f(is[0].Key, was[0].Value, is[0].Value)
			}
			was, is = was[1:], is[1:]
		}
	}
}

// unshared returns the entries of each table that are not in a shared chunk.
func unshared[K cmp.Ordered, V any](a, b table[K, V]) (onlyA, onlyB []tableEntry[K, V]) {
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(a) > 0 && len(b) > 0 && &a[0][0] == &b[0][0] && len(a[0]) == len(b[0]):
			a, b = a[1:], b[1:]
		case len(b) == 0 || len(a) > 0 && a[0][0].Key <= b[0][0].Key:
			onlyA, a = append(onlyA, a[0]...), a[1:]
		default:
			onlyB, b = append(onlyB, b[0]...), b[1:]
		}
	}
	return onlyA, onlyB
}

// withoutFunc returns the table without the entries for which del returns true. Chunks that lose no entry stay shared,
// so that Changes skips them.
func (t table[K, V]) withoutFunc(del func(tableEntry[K, V]) bool) (next table[K, V]) {
	for _, chunk := range t {
		if slices.ContainsFunc(chunk, del) {
			chunk = slices.DeleteFunc(slices.Clone(chunk), del)
		}
		if last := len(next) - 1; last >= 0 && len(next[last])+len(chunk) <= maxChunkLen/2 {
			next[last] = slices.Concat(next[last], chunk)
		} else if len(chunk) > 0 {
			next = append(next, chunk)
		}
	}
	return next
}

// Same reports whether two tables share all chunks. It may return false for equal tables, but never true for different
// ones.
func (t table[K, V]) Same(o table[K, V]) bool {
	return slices.EqualFunc(t, o, func(a, b []tableEntry[K, V]) bool { return &a[0] == &b[0] && len(a) == len(b) })
}

// find returns the chunk and the position where key is, or would be inserted.
func (t table[K, V]) find(key K) (chunk, at int, found bool) {
	chunk, isFirst := slices.BinarySearchFunc(t, key, func(p []tableEntry[K, V], key K) int { return cmp.Compare(p[0].Key, key) })
	if isFirst {
		return chunk, 0, true
	}
	if chunk > 0 {
		chunk--
	}
	if chunk < len(t) {
		at, found = slices.BinarySearchFunc(t[chunk], key, func(p tableEntry[K, V], key K) int { return cmp.Compare(p.Key, key) })
	}
	return chunk, at, found
}

// Get returns the value of a key, if there is one.
func (t table[K, V]) Get(key K) (value V, ok bool) {
	if chunk, at, ok := t.find(key); ok {
		return *t[chunk][at].Value, true
	}
	return value, false
}

func (t table[K, V]) with(key K, value V) table[K, V] {
	chunk, at, found := t.find(key)
	var old []tableEntry[K, V]
	if chunk < len(t) {
		old = t[chunk]
	}
	after := at
	if found {
		after++
	}
	next := make([]tableEntry[K, V], 0, len(old)+1)
	next = append(append(append(next, old[:at]...), tableEntry[K, V]{key, &value}), old[after:]...)
	if len(next) <= maxChunkLen {
		return t.replaceChunk(chunk, next)
	}
	half := len(next) / 2
	return t.replaceChunk(chunk, slices.Clone(next[:half]), slices.Clone(next[half:]))
}

func (t table[K, V]) without(key K) table[K, V] {
	chunk, at, found := t.find(key)
	if !found {
		return t
	}
	old := t[chunk]
	switch {
	case len(old) > 1:
	case len(t) == 1:
		return nil // an empty table is always nil
	default:
		return t.replaceChunk(chunk)
	}
	return t.replaceChunk(chunk, append(append(make([]tableEntry[K, V], 0, len(old)-1), old[:at]...), old[at+1:]...))
}

// replaceChunk returns the table with one chunk replaced by zero or more chunks.
func (t table[K, V]) replaceChunk(chunk int, by ...[]tableEntry[K, V]) table[K, V] {
	next := append(make(table[K, V], 0, len(t)+1), t[:chunk]...)
	next = append(next, by...)
	if chunk < len(t) {
		next = append(next, t[chunk+1:]...)
	}
	return next
}

// validEntries reports whether decoded entries have strictly ascending keys and non-nil values.
func validEntries[K cmp.Ordered, V any](entries []tableEntry[K, V]) bool {
	for i := range entries {
		if entries[i].Value == nil || i > 0 && cmp.Compare(entries[i-1].Key, entries[i].Key) >= 0 {
			return false
		}
	}
	return true
}
