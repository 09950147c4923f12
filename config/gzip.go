package config

import "reflect"

// This file is all that the configuration knows of content codings: gzip and its
// family, and the same settings of Brotli and Zstandard.

// CodingSettings are the settings of compression, and of undoing it.
type CodingSettings struct {
	Gzip, Brotli, Zstd Coding

	GzipVary         bool
	GzipProxied      GzipProxied
	GzipHTTP10       bool // clients of HTTP/1.0, too, get replies compressed by gzip
	GzipDisable      []*Regex
	GzipDisableMSIE6 bool
	Gunzip           bool
	BrotliWindow     int64 `fingerprint:"omitzero"` // in bytes; 0: the default
}

// Coding is how replies are compressed in one way.
type Coding struct {
	On        bool
	Level     int
	MinLength int64
	Types     MediaTypes
	Static    PackedFiles
}

// PackedFiles is the value of gzip_static and its kind.
type PackedFiles uint8

// Values of gzip_static.
const (
	PackedOff    PackedFiles = iota
	PackedOn                 // for clients that accept the coding
	PackedAlways             // for all
)

// GzipProxied are the words of gzip_proxied: which replies to requests that came by
// a proxy are compressed.
type GzipProxied uint16

// The words.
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

// IsZero tells whether nothing is set. Nodes whose programs do not know these settings
// then have the same configuration.
func (c CodingSettings) IsZero() bool { return reflect.DeepEqual(c, defaultCodingSettings()) }

func defaultCodingSettings() CodingSettings {
	coding := func(level int) Coding {
		return Coding{Level: level, MinLength: 20, Types: MediaTypes{"text/html"}}
	}
	return CodingSettings{Gzip: coding(1), Brotli: coding(6), Zstd: coding(1), GzipProxied: GzipProxiedOff}
}

// codingRows are the directives of compression.
func codingRows() []row {
	gzip := func(s *scope) *Coding { return &s.settings.Coding.Gzip }
	const window = "the gzip encoder has a fixed 32k window and sizes its hash table itself"
	return join(
		codingFamily("gzip", 1, 9, gzip),
		codingFamily("brotli", 0, 11, func(s *scope) *Coding { return &s.settings.Coding.Brotli }),
		codingFamily("zstd", 1, 22, func(s *scope) *Coding { return &s.settings.Coding.Zstd }),
		[]row{
			{name: "gzip_vary", in: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Coding.GzipVary })},
			{name: "gzip_http_version", in: inHTTPAll, args: args1, set: enum(func(s *scope) *bool { return &s.settings.Coding.GzipHTTP10 },
				word[bool]{"1.0", true}, word[bool]{"1.1", false})},
			{name: "gzip_proxied", in: inHTTPAll, args: argsMore1, many: true, set: set(func(s *scope) *GzipProxied { return &s.settings.Coding.GzipProxied },
				word[GzipProxied]{"off", GzipProxiedOff}, word[GzipProxied]{"expired", GzipProxiedExpired},
				word[GzipProxied]{"no-cache", GzipProxiedNoCache}, word[GzipProxied]{"no-store", GzipProxiedNoStore},
				word[GzipProxied]{"private", GzipProxiedPrivate}, word[GzipProxied]{"no_last_modified", GzipProxiedNoLastModified},
				word[GzipProxied]{"no_etag", GzipProxiedNoETag}, word[GzipProxied]{"auth", GzipProxiedAuth},
				word[GzipProxied]{"any", GzipProxiedAny})},
			{name: "gzip_disable", in: inHTTPAll, args: argsMore1, many: true, set: setGzipDisable},
			{name: "gunzip", in: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Coding.Gunzip })},
			{name: "gunzip_buffers", in: inHTTPAll, args: args2, state: Meaningless, why: "its buffers are as large as needed", set: isBuffers},
			{name: "gzip_window", in: inHTTPAll, args: args1, state: Meaningless, why: window, set: isSize},
			{name: "gzip_hash", in: inHTTPAll, args: args1, state: Meaningless, why: window, set: isSize},
			{name: "brotli_window", in: inHTTPAll, args: args1, set: size(func(s *scope) *int64 { return &s.settings.Coding.BrotliWindow }),
				why: "64k by default instead of 512k, to save memory; rounded down to a power of two from 1k to 16m"},
			{name: "postpone_gzipping", in: inHTTPAll, args: args1, state: Meaningless, why: "what is small leaves in one piece anyway", set: isSize},
			{name: "gzip_no_buffer", in: inHTTPAll, args: argsFlag, state: Meaningless, why: "unbuffered replies are flushed by themselves"},
		},
	)
}

// codingFamily are the directives that each coding has under its own name.
func codingFamily(name string, least, most int, at func(*scope) *Coding) []row {
	return []row{
		{name: name, in: inHTTPAllIf, args: argsFlag, set: flag(func(s *scope) *bool { return &at(s).On })},
		{name: name + "_types", in: inHTTPAll, args: argsMore1, many: true, set: mediaTypes(func(s *scope) *MediaTypes { return &at(s).Types })},
		{name: name + "_comp_level", in: inHTTPAll, args: args1, set: between(least, most, func(s *scope) *int { return &at(s).Level })},
		{name: name + "_min_length", in: inHTTPAll, args: args1, set: size(func(s *scope) *int64 { return &at(s).MinLength })},
		{name: name + "_static", in: inHTTPAll, args: args1, set: enum(func(s *scope) *PackedFiles { return &at(s).Static },
			word[PackedFiles]{"off", PackedOff}, word[PackedFiles]{"on", PackedOn}, word[PackedFiles]{"always", PackedAlways})},
		{name: name + "_buffers", in: inHTTPAll, args: args2, state: Meaningless, why: "its buffers are as large as needed", set: isBuffers},
	}
}

// setGzipDisable reads expressions for User-Agent, and the word for old browsers, which
// inner blocks cannot take back.
func setGzipDisable(s *scope, d *Directive) error {
	list := &s.settings.Coding.GzipDisable
	add(s, d.Name, list)
	for _, a := range d.Args {
		if a == "msie6" {
			s.settings.Coding.GzipDisableMSIE6 = true
			continue
		}
		*list = append(*list, &Regex{Pattern: a, NoCase: true, Pos: d.Pos})
	}
	return nil
}
