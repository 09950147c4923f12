// Package stablehash has the hashes that nodes of different versions compare, so their encoding must not change.
package stablehash

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"

	"github.com/weir-lb/weir/config"
)

// ServerLines returns a hash of an upstream's configured servers, for its entity tag.
func ServerLines(servers []config.UpstreamServer) uint64 {
	text := listHeader(len(servers))
	for i := range servers {
		s := &servers[i]
		text = appendValues(text, s.Address, s.Host, s.Port, s.PortSet, s.Unix)
		text = appendValues(text, s.Weight, s.MaxConns, s.MaxFails, s.FailTimeout, s.SlowStart, s.Backup, s.Down, s.Drain, s.Route)
		text = appendValues(text, s.Resolve, s.Service)
		if d := s.Discovery; !d.IsZero() {
			text = appendValues(text, d.Provider, d.Tags, d.Datacenter, d.Namespace, d.Port)
		}
		for _, optional := range []string{s.Discovery.IPFamily, s.Locality, s.Priorities} {
			if optional != "" {
				text = appendValues(text, optional)
			}
		}
	}
	return hashText(text)
}

// Strings returns a hash of a list.
func Strings(list ...string) uint64 {
	text := listHeader(len(list))
	for _, s := range list {
		text = appendValues(text, s)
	}
	return hashText(text)
}

// Values returns a hash of strings, numbers and booleans.
func Values(values ...any) uint64 { return hashText(appendValues(nil, values...)) }

func listHeader(length int) []byte { return fmt.Appendf(nil, "[%d;", length) }

// appendValues appends strings, numbers and booleans in Go syntax, each followed by a semicolon.
func appendValues(text []byte, values ...any) []byte {
	for _, v := range values {
		text = fmt.Appendf(text, "%#v;", v)
	}
	return text
}

// hashText returns the first 8 bytes of the SHA-256 of text.
func hashText(text []byte) uint64 {
	sum := sha256.Sum256(text)
	return binary.BigEndian.Uint64(sum[:])
}
