package variable

import (
	"bytes"
	"strings"
)

// HostMap maps host names to values. An exact name has priority, then the longest leading wildcard (`*.example.com`),
// then the longest trailing wildcard (`www.example.*`). After one goroutine has filled it, it is safe for concurrent
// reads.
type HostMap[T any] struct {
	exact             map[string]T
	leadingWildcards  map[string]T // keyed by the part after "*."
	trailingWildcards map[string]T // keyed by the part before ".*"
}

// Add inserts a lower-case name. `.example.com` matches the name itself and all its subdomains. If the name already
// exists, Add keeps the old value and returns false.
func (h *HostMap[T]) Add(name string, value T) (added bool) {
	if h.exact == nil {
		h.exact = map[string]T{}
		h.leadingWildcards = map[string]T{}
		h.trailingWildcards = map[string]T{}
	}
	switch {
	case strings.HasPrefix(name, "*."):
		return addIfAbsent(h.leadingWildcards, name[2:], value)
	case strings.HasPrefix(name, ".") && len(name) > 1:
		if _, ok := h.exact[name[1:]]; ok {
			return false
		}
		return addIfAbsent(h.leadingWildcards, name[1:], value) && addIfAbsent(h.exact, name[1:], value)
	case strings.HasSuffix(name, ".*") && len(name) > 2:
		return addIfAbsent(h.trailingWildcards, name[:len(name)-2], value)
	}
	return addIfAbsent(h.exact, name, value)
}

func addIfAbsent[T any](m map[string]T, key string, value T) bool {
	if _, ok := m[key]; ok {
		return false
	}
	m[key] = value
	return true
}

// Find looks up a lower-case name without allocating.
func (h *HostMap[T]) Find(name []byte) (value T, found bool) {
	value, found = h.exact[string(name)]
	if found {
		return value, true
	}
	if len(h.leadingWildcards) > 0 {
		for rest := name; ; {
			dot := bytes.IndexByte(rest, '.')
			if dot < 0 {
				break
			}
			rest = rest[dot+1:]
			value, found = h.leadingWildcards[string(rest)]
			if found {
				return value, true
			}
		}
	}
	if len(h.trailingWildcards) > 0 {
		for rest := name; ; {
			dot := bytes.LastIndexByte(rest, '.')
			if dot < 0 {
				break
			}
			rest = rest[:dot]
			value, found = h.trailingWildcards[string(rest)]
			if found {
				return value, true
			}
		}
	}
	return value, false
}
