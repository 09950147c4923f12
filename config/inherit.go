package config

import (
	"bytes"
	"unsafe"
)

// Clone returns a copy of s whose fields, including those of ProxySettings and GRPCSettings, can be assigned.
func (s *Settings) Clone() *Settings {
	own, proxy, grpc := *s, *s.ProxySettings, *s.GRPCSettings
	own.ProxySettings, own.GRPCSettings = &proxy, &grpc
	return &own
}

// deduplicate returns outer if s equals it. Otherwise it returns s, sharing any unchanged parts with outer. Settings
// take 5 KB and most blocks change few or none of them, which matters with 100,000 servers.
func (s *Settings) deduplicate(outer *Settings) *Settings {
	if sameBytes(s.ProxySettings, outer.ProxySettings) {
		s.ProxySettings = outer.ProxySettings
	}
	if sameBytes(s.GRPCSettings, outer.GRPCSettings) {
		s.GRPCSettings = outer.GRPCSettings
	}
	if sameBytes(s, outer) {
		return outer
	}
	return s
}

// sameBytes reports whether two values are bytewise equal, as an unmodified copy is. reflect.DeepEqual would double the
// load time, and == does not apply to structs with slices.
func sameBytes[T any](a, b *T) bool {
	memory := func(p *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(p)), unsafe.Sizeof(*p)) }
	return bytes.Equal(memory(a), memory(b))
}

// walkInheriting walks a block that inherits from outer, and stores its settings in *settings.
func (s *scope) walkInheriting(list []*Directive, settings **Settings, outer *Settings) (ok bool) {
	s.settings = outer.Clone()
	*settings = s.settings
	// This runs before the child blocks are built, which inherit the result.
	s.deferred = append(s.deferred, func() (err error) {
		if s.stream == nil {
			err = s.finishSettings(outer)
		}
		s.settings = s.settings.deduplicate(outer)
		*settings = s.settings
		return err
	})
	return s.walk(list)
}
