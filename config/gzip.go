package config

import "slices"

// This file holds the settings and directives for content codings: gzip, Brotli and Zstandard.

// CompressionSettings holds the compression and decompression settings.
type CompressionSettings struct {
	Gzip, Brotli, Zstd CompressorSettings

	GzipVary         bool
	GzipProxied      GzipProxied
	GzipHTTP10       bool // also gzip responses to HTTP/1.0 clients
	GzipDisable      []*Regex
	GzipDisableMSIE6 bool
	Gunzip           bool
	BrotliWindow     int64 // Brotli window size in bytes; 0 selects the default
}

// CompressorSettings holds the settings of one content coding.
type CompressorSettings struct {
	On        bool
	Level     int
	MinLength int64
	Types     MediaTypes
	Static    PrecompressedMode
}

// PrecompressedMode is the value of gzip_static, brotli_static or zstd_static.
type PrecompressedMode uint8

// Values of gzip_static.
const (
	PrecompressedOff    PrecompressedMode = iota
	PrecompressedOn                       // serve precompressed files to clients that accept the coding
	PrecompressedAlways                   // serve precompressed files to all clients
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

func defaultCompressionSettings() CompressionSettings {
	coding := func(level int) CompressorSettings {
		return CompressorSettings{Level: level, MinLength: 20, Types: MediaTypes{"text/html"}}
	}
	return CompressionSettings{Gzip: coding(1), Brotli: coding(6), Zstd: coding(1), GzipProxied: GzipProxiedOff}
}

func compressionDirectives() []directiveSpec {
	gzip := func(s *blockScope) *CompressorSettings { return &s.settings.Coding.Gzip }
	const reasonFixedWindow = "the gzip encoder has a fixed 32k window and sizes its hash table itself"
	return slices.Concat(
		compressorDirectives("gzip", 1, 9, gzip),
		compressorDirectives("brotli", 0, 11, func(s *blockScope) *CompressorSettings { return &s.settings.Coding.Brotli }),
		compressorDirectives("zstd", 1, 22, func(s *blockScope) *CompressorSettings { return &s.settings.Coding.Zstd }),
		[]directiveSpec{
			{
				name:            "gzip_vary",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     argsFlag,
				apply:           flagSetter(func(s *blockScope) *bool { return &s.settings.Coding.GzipVary }),
			},
			{
				name:            "gzip_http_version",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     args1,
				apply: enumSetter(func(s *blockScope) *bool { return &s.settings.Coding.GzipHTTP10 },
					keywordValue[bool]{"1.0", true}, keywordValue[bool]{"1.1", false}),
			},
			{
				name:            "gzip_proxied",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     args1OrMore,
				repeatable:      true,
				apply: bitmaskSetter(func(s *blockScope) *GzipProxied { return &s.settings.Coding.GzipProxied },
					keywordValue[GzipProxied]{"off", GzipProxiedOff}, keywordValue[GzipProxied]{"expired", GzipProxiedExpired},
					keywordValue[GzipProxied]{"no-cache", GzipProxiedNoCache}, keywordValue[GzipProxied]{"no-store", GzipProxiedNoStore},
					keywordValue[GzipProxied]{"private", GzipProxiedPrivate}, keywordValue[GzipProxied]{"no_last_modified", GzipProxiedNoLastModified},
					keywordValue[GzipProxied]{"no_etag", GzipProxiedNoETag}, keywordValue[GzipProxied]{"auth", GzipProxiedAuth},
					keywordValue[GzipProxied]{"any", GzipProxiedAny}),
			},
			{name: "gzip_disable", allowedContexts: inHTTPServerLocation, allowedArgs: args1OrMore, repeatable: true, apply: setGzipDisable},
			{
				name:            "gunzip",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     argsFlag,
				apply:           flagSetter(func(s *blockScope) *bool { return &s.settings.Coding.Gunzip }),
			},
			{
				name:            "gunzip_buffers",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     args2,
				supportLevel:    Ignored,
				supportNote:     "compression buffers are sized automatically",
				apply:           validateBuffers,
			},
			{
				name:            "gzip_window",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     args1,
				supportLevel:    Ignored,
				supportNote:     reasonFixedWindow,
				apply:           validateSize,
			},
			{
				name:            "gzip_hash",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     args1,
				supportLevel:    Ignored,
				supportNote:     reasonFixedWindow,
				apply:           validateSize,
			},
			{
				name:            "brotli_window",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     args1,
				apply:           sizeSetter(func(s *blockScope) *int64 { return &s.settings.Coding.BrotliWindow }),
				supportNote:     "64k by default instead of 512k, to save memory; rounded down to a power of two from 1k to 16m",
			},
			{
				name:            "postpone_gzipping",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     args1,
				supportLevel:    Ignored,
				supportNote:     "small responses are always compressed and sent in one write",
				apply:           validateSize,
			},
			{
				name:            "gzip_no_buffer",
				allowedContexts: inHTTPServerLocation,
				allowedArgs:     argsFlag,
				supportLevel:    Ignored,
				supportNote:     "unbuffered responses are flushed automatically",
			},
		},
	)
}

// compressorDirectives returns the directives that gzip, brotli and zstd have in common, prefixed with name. minVal and
// maxVal bound the compression level.
func compressorDirectives(name string, minVal, maxVal int, at func(*blockScope) *CompressorSettings) []directiveSpec {
	return []directiveSpec{
		{name: name, allowedContexts: inHTTPServerLocationIf, allowedArgs: argsFlag, apply: flagSetter(func(s *blockScope) *bool { return &at(s).On })},
		repeatableHTTPSpec(name+"_types", args1OrMore, mediaTypesSetter(func(s *blockScope) *MediaTypes { return &at(s).Types })),
		httpDirectiveSpec(name+"_comp_level", args1, boundedNumberSetter(minVal, maxVal, func(s *blockScope) *int { return &at(s).Level })),
		httpDirectiveSpec(name+"_min_length", args1, sizeSetter(func(s *blockScope) *int64 { return &at(s).MinLength })),
		{
			name:            name + "_static",
			allowedContexts: inHTTPServerLocation,
			allowedArgs:     args1,
			apply: enumSetter(func(s *blockScope) *PrecompressedMode { return &at(s).Static },
				keywordValue[PrecompressedMode]{"off", PrecompressedOff}, keywordValue[PrecompressedMode]{"on", PrecompressedOn},
				keywordValue[PrecompressedMode]{"always", PrecompressedAlways}),
		},
		{
			name:            name + "_buffers",
			allowedContexts: inHTTPServerLocation,
			allowedArgs:     args2,
			supportLevel:    Ignored,
			supportNote:     "compression buffers are sized automatically",
			apply:           validateBuffers,
		},
	}
}

// setGzipDisable parses User-Agent regular expressions and the "msie6" keyword. Nested blocks cannot undo "msie6".
func setGzipDisable(s *blockScope, d *Directive) error {
	list := &s.settings.Coding.GzipDisable
	appendOverridingInherited(s, d.Name, list)
	for _, a := range d.Args {
		if a == "msie6" {
			s.settings.Coding.GzipDisableMSIE6 = true
			continue
		}
		*list = append(*list, &Regex{Pattern: a, NoCase: true, Pos: d.Pos})
	}
	return nil
}
