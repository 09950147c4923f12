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

// shared returns outer if s equals it, and otherwise s with its unchanged parts taken from outer. Settings take
// 5 KB and most blocks change few or none of them, which matters with 100,000 servers.
func (s *Settings) shared(outer *Settings) *Settings {
	if identical(s.ProxySettings, outer.ProxySettings) {
		s.ProxySettings = outer.ProxySettings
	}
	if identical(s.GRPCSettings, outer.GRPCSettings) {
		s.GRPCSettings = outer.GRPCSettings
	}
	if identical(s, outer) {
		return outer
	}
	return s
}

// identical reports whether two values have the same bytes, as a copy has until it is changed. reflect.DeepEqual
// would double the load time, and == does not apply to structs with slices.
func identical[T any](a, b *T) bool {
	memory := func(p *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(p)), unsafe.Sizeof(*p)) }
	return bytes.Equal(memory(a), memory(b))
}

// walkInheriting walks a block that inherits from outer, and stores its settings in *settings.
func (s *scope) walkInheriting(list []*Directive, settings **Settings, outer *Settings) (whole bool) {
	s.settings = outer.Clone()
	*settings = s.settings
	// This runs before the child blocks are built, which inherit the result.
	s.after = append(s.after, func() (err error) {
		if s.stream == nil {
			err = s.complete(outer)
		}
		s.settings = s.settings.shared(outer)
		*settings = s.settings
		return err
	})
	return s.walk(list)
}
