package config

import "reflect"

// This file holds the settings and directives for content codings: gzip, Brotli and Zstandard.

// CodingSettings holds the compression and decompression settings.
type CodingSettings struct {
	Gzip, Brotli, Zstd Coding

	GzipVary         bool
	GzipProxied      GzipProxied
	GzipHTTP10       bool // also gzip responses to HTTP/1.0 clients
	GzipDisable      []*Regex
	GzipDisableMSIE6 bool
	Gunzip           bool
	BrotliWindow     int64 `fingerprint:"omitzero"` // bytes; 0 selects the default
}

// Coding holds the settings of one content coding.
type Coding struct {
	On        bool
	Level     int
	MinLength int64
	Types     MediaTypes
	Static    Precompressed
}

// Precompressed is the value of gzip_static, brotli_static or zstd_static.
type Precompressed uint8

// Values of gzip_static.
const (
	PrecompressedOff    Precompressed = iota
	PrecompressedOn                   // for clients that accept the coding
	PrecompressedAlways               // for all clients
)

// GzipProxied is the set of gzip_proxied conditions, which select the responses to compress for proxied requests.
type GzipProxied uint16

// Values of gzip_proxied.
const (
	GzipProxiedOff GzipProxied = 1 << iota
	GzipProxiedExpired
	GzipProxiedNoCache
	GzipProxiedNoStore
	GzipProxiedPrivate
	GzipProxiedNoLastModified
	GzipProxiedNoETag
	GzipProxiedAuth
	GzipProxiedAny
)

// IsZero reports whether all settings have their default values. In that case the configuration fingerprint matches
// that of older binaries, which lack these settings.
func (c CodingSettings) IsZero() bool { return reflect.DeepEqual(c, defaultCodingSettings()) }

func defaultCodingSettings() CodingSettings {
	coding := func(level int) Coding {
		return Coding{Level: level, MinLength: 20, Types: MediaTypes{"text/html"}}
	}
	return CodingSettings{Gzip: coding(1), Brotli: coding(6), Zstd: coding(1), GzipProxied: GzipProxiedOff}
}

func compressionDirectives() []directiveSpec {
	gzip := func(s *scope) *Coding { return &s.settings.Coding.Gzip }
	const window = "the gzip encoder has a fixed 32k window and sizes its hash table itself"
	return concatSpecs(
		codingDirectives("gzip", 1, 9, gzip),
		codingDirectives("brotli", 0, 11, func(s *scope) *Coding { return &s.settings.Coding.Brotli }),
		codingDirectives("zstd", 1, 22, func(s *scope) *Coding { return &s.settings.Coding.Zstd }),
		[]directiveSpec{
			{name: "gzip_vary", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Coding.GzipVary })},
			{name: "gzip_http_version", contexts: inHTTPAll, args: args1, set: enum(func(s *scope) *bool { return &s.settings.Coding.GzipHTTP10 },
				keyword[bool]{"1.0", true}, keyword[bool]{"1.1", false})},
			{name: "gzip_proxied", contexts: inHTTPAll, args: argsMore1, repeatable: true, set: bitmask(func(s *scope) *GzipProxied { return &s.settings.Coding.GzipProxied },
				keyword[GzipProxied]{"off", GzipProxiedOff}, keyword[GzipProxied]{"expired", GzipProxiedExpired},
				keyword[GzipProxied]{"no-cache", GzipProxiedNoCache}, keyword[GzipProxied]{"no-store", GzipProxiedNoStore},
				keyword[GzipProxied]{"private", GzipProxiedPrivate}, keyword[GzipProxied]{"no_last_modified", GzipProxiedNoLastModified},
				keyword[GzipProxied]{"no_etag", GzipProxiedNoETag}, keyword[GzipProxied]{"auth", GzipProxiedAuth},
				keyword[GzipProxied]{"any", GzipProxiedAny})},
			{name: "gzip_disable", contexts: inHTTPAll, args: argsMore1, repeatable: true, set: setGzipDisable},
			{name: "gunzip", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Coding.Gunzip })},
			{name: "gunzip_buffers", contexts: inHTTPAll, args: args2, state: Ignored, reason: "its buffers are as large as needed", set: validateBuffers},
			{name: "gzip_window", contexts: inHTTPAll, args: args1, state: Ignored, reason: window, set: validateSize},
			{name: "gzip_hash", contexts: inHTTPAll, args: args1, state: Ignored, reason: window, set: validateSize},
			{name: "brotli_window", contexts: inHTTPAll, args: args1, set: size(func(s *scope) *int64 { return &s.settings.Coding.BrotliWindow }),
				reason: "64k by default instead of 512k, to save memory; rounded down to a power of two from 1k to 16m"},
			{name: "postpone_gzipping", contexts: inHTTPAll, args: args1, state: Ignored, reason: "what is small leaves in one piece anyway", set: validateSize},
			{name: "gzip_no_buffer", contexts: inHTTPAll, args: argsFlag, state: Ignored, reason: "unbuffered replies are flushed by themselves"},
		},
	)
}

// codingDirectives returns the directives common to all codings, prefixed with name.
func codingDirectives(name string, minVal, maxVal int, at func(*scope) *Coding) []directiveSpec {
	return []directiveSpec{
		{name: name, contexts: inHTTPAllIf, args: argsFlag, set: flag(func(s *scope) *bool { return &at(s).On })},
		{name: name + "_types", contexts: inHTTPAll, args: argsMore1, repeatable: true, set: mediaTypes(func(s *scope) *MediaTypes { return &at(s).Types })},
		{name: name + "_comp_level", contexts: inHTTPAll, args: args1, set: numberInRange(minVal, maxVal, func(s *scope) *int { return &at(s).Level })},
		{name: name + "_min_length", contexts: inHTTPAll, args: args1, set: size(func(s *scope) *int64 { return &at(s).MinLength })},
		{name: name + "_static", contexts: inHTTPAll, args: args1, set: enum(func(s *scope) *Precompressed { return &at(s).Static },
			keyword[Precompressed]{"off", PrecompressedOff}, keyword[Precompressed]{"on", PrecompressedOn}, keyword[Precompressed]{"always", PrecompressedAlways})},
		{name: name + "_buffers", contexts: inHTTPAll, args: args2, state: Ignored, reason: "its buffers are as large as needed", set: validateBuffers},
	}
}

// setGzipDisable parses User-Agent regular expressions and the "msie6" keyword. Nested blocks cannot undo "msie6".
func setGzipDisable(s *scope, d *Directive) error {
	list := &s.settings.Coding.GzipDisable
	appendList(s, d.Name, list)
	for _, a := range d.Args {
		if a == "msie6" {
			s.settings.Coding.GzipDisableMSIE6 = true
			continue
		}
		*list = append(*list, &Regex{Pattern: a, NoCase: true, Pos: d.Pos})
	}
	return nil
}
