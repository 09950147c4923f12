package cache

import "github.com/weir-lb/weir/lb/cache/store"

// migratedFlags returns the flags of a stored response. The entries of early releases have neither flagStoredByNginx nor
// flagNotStoredByNginx, so their lifetime decides.
func migratedFlags(m *store.Meta) uint32 {
	switch {
	case m.Flags&(flagStoredByNginx|flagNotStoredByNginx) != 0:
		return m.Flags
	case m.FreshUntil+m.Age <= m.StoredAt: // its lifetime is 0
		return m.Flags | flagNotStoredByNginx
	}
	return m.Flags | flagStoredByNginx
}
