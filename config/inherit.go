package config

import (
	"bytes"
	"cmp"
	"unsafe"
)

// Most blocks change few or none of the settings that they inherit, which take 6 KB. A block therefore shares each group of
// settings with its parent unless it changes one of them.

// ProtocolSettings holds the inherited settings for upstream protocols. They are apart from Settings, so that a location
// with only proxy_* directives shares the Settings of its server. Each may be shared with other blocks.
type ProtocolSettings struct {
	ProxySettings  *ProxySettings
	GRPCSettings   *ProxySettings
	TunnelSettings *ProxySettings // nil if no tunnel_* directive applies
}

func defaultProtocolSettings(o *Options) ProtocolSettings {
	return ProtocolSettings{ProxySettings: new(defaultProxySettings(o)), GRPCSettings: new(defaultGRPCSettings(o))}
}

// copyOnWrite returns *own for modification. If the block still shares it with its parent, it is replaced with a copy first.
func copyOnWrite(own **ProxySettings, inherited *ProxySettings) *ProxySettings {
	if *own == inherited {
		*own = new(*inherited)
	}
	return *own
}

// applyInheritingBlock applies a block's directives on top of the settings of the enclosing block, and stores the result in
// *settings and *protocols.
func (s *blockScope) applyInheritingBlock(list []*Directive, settings **Settings, protocols *ProtocolSettings) (ok bool) {
	outer := s.parent.settings
	s.settings = s.copySettings(outer)
	*settings = s.settings
	s.inheritedProtocols = *s.parent.protocols
	s.protocols = protocols
	*protocols = s.inheritedProtocols
	// Finish this block's settings before its child blocks are built, because they inherit them.
	s.afterDirectivesFuncs = append(s.afterDirectivesFuncs, func() (err error) {
		if s.streamSettings == nil {
			err = cmp.Or(s.chargeInheritedSettings(), s.finishSettings(outer))
		}
		s.shareUnchangedSettings(outer)
		*settings = s.settings
		return err
	})
	return s.applyBlock(list)
}

// copySettings returns a copy of outer, in the memory that the previous block has left unchanged if there is any.
func (b *builder) copySettings(outer *Settings) *Settings {
	own := b.spareSettings
	b.spareSettings = nil
	if own == nil {
		own = new(Settings)
	}
	*own = *outer
	return own
}

// finishSettings runs after all of a block's directives are applied. It merges in the inherited add_header and
// add_trailer lists and validates the proxy buffer sizes.
func (s *blockScope) finishSettings(outer *Settings) error {
	s.settings.FilterSettings.inheritHeaderLists(s, &outer.FilterSettings)
	return s.protocols.ProxySettings.checkBufferSizes(KindHTTP, s.blockDirective.Pos)
}

// shareUnchangedSettings replaces the block's copies with the inherited settings that they equal. Pointers into the copies
// are invalid afterwards.
func (s *blockScope) shareUnchangedSettings(outer *Settings) {
	if sameBytes(s.protocols.ProxySettings, s.inheritedProtocols.ProxySettings) {
		s.protocols.ProxySettings = s.inheritedProtocols.ProxySettings
	}
	if sameBytes(s.protocols.GRPCSettings, s.inheritedProtocols.GRPCSettings) {
		s.protocols.GRPCSettings = s.inheritedProtocols.GRPCSettings
	}
	if sameBytes(s.settings, outer) {
		s.spareSettings = s.settings
		s.settings = outer
	}
}

// shareServerSettings lets servers share equal ServerSettings with h or with the previous server. It must run last, because
// the checks of a server complete its TLS settings.
func (h *HTTP) shareServerSettings() {
	common := new(h.ServerSettings) // see detachSettings
	previous := common
	for _, srv := range h.Servers {
		switch {
		case sameBytes(srv.ServerSettings, common):
			srv.ServerSettings = common
		case sameBytes(srv.ServerSettings, previous):
			srv.ServerSettings = previous
		}
		previous = srv.ServerSettings
	}
	h.detachSettings()
}

// detachSettings gives the blocks that share h's settings a copy. A pointer into h would keep the whole configuration in memory
// for as long as one request uses such a block.
func (h *HTTP) detachSettings() {
	common := new(h.Settings)
	detach := func(settings **Settings) {
		if *settings == &h.Settings {
			*settings = common
		}
	}
	var locations []*Location
	for _, srv := range h.Servers {
		detach(&srv.Settings)
		// A location with the server's children also yields the bodies of the server's "if" blocks.
		locations = appendWithDescendants(locations[:0], &Location{Locations: srv.Locations, Rewrite: srv.Rewrite})
		for _, l := range locations {
			detach(&l.Settings)
		}
	}
}

// sameBytes reports whether two values are bytewise equal, as an unmodified copy is. reflect.DeepEqual would double the
// load time, and == does not apply to structs with slices.
func sameBytes[T any](a, b *T) bool {
	memory := func(p *T) []byte { return unsafe.Slice((*byte)(unsafe.Pointer(p)), unsafe.Sizeof(*p)) }
	return a == b || bytes.Equal(memory(a), memory(b))
}
