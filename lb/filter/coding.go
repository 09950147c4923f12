package filter

import (
	"bytes"
	"math/bits"
	"sync"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// Content coding names, as used in Content-Encoding.
const (
	codingBrotli = "br"
	codingZstd   = "zstd"
	codingGzip   = "gzip"
)

// contentCoding is a compression algorithm with a location's settings for it.
type contentCoding struct {
	name        string
	headerValue []byte // Content-Encoding value
	conf        *config.CompressorSettings

	windowBits int // base-2 logarithm of brotli_window
}

// Brotli window sizes, as base-2 logarithms. Above 64k the encoder switches to a hash table of 2 MB at the default
// level, and of 32 MB at level 9.
const minBrotliBits, defaultBrotliBits, maxBrotliBits = 10, 16, 24

// compressorPool returns the pool of compressors for a body of length bytes. length is -1 if unknown.
func (c *contentCoding) compressorPool(length int64) *sync.Pool {
	if c.name != codingBrotli {
		return compressorPools[c.name][c.conf.Level]
	}
	window := c.windowBits
	if length >= 0 {
		window = min(window, max(bits.Len64(uint64(length)), defaultBrotliBits))
	}
	return brotliPools[window][c.conf.Level]
}

// codingsMatching returns the content codings for which want returns true, in order of preference: Brotli, Zstandard,
// gzip.
func codingsMatching(conf *config.CompressionSettings, want func(*config.CompressorSettings) bool) (list []contentCoding) {
	windowBits := defaultBrotliBits
	if conf.BrotliWindow > 0 {
		windowBits = min(max(bits.Len64(uint64(conf.BrotliWindow))-1, minBrotliBits), maxBrotliBits)
	}
	for _, c := range []struct {
		name string
		conf *config.CompressorSettings
	}{{codingBrotli, &conf.Brotli}, {codingZstd, &conf.Zstd}, {codingGzip, &conf.Gzip}} {
		if want(c.conf) {
			list = append(list, contentCoding{c.name, []byte(c.name), c.conf, windowBits})
		}
	}
	return list
}

// compressorPools holds the gzip and Zstandard compressors, by coding and level.
var compressorPools = map[string][]*sync.Pool{
	codingGzip: newCompressorPools(9, func(level int) compressionWriter {
		e, _ := gzip.NewWriterLevel(nil, level) // fails only for invalid levels
		return e
	}),
	codingZstd: newCompressorPools(22, func(level int) compressionWriter {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.EncoderLevelFromZstd(level)), // fails only for invalid options
			zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(zstdWindowBytes))
		return e
	}),
}

// brotliPools holds the Brotli compressors, by window bits and level.
var brotliPools = func() (all [maxBrotliBits + 1][]*sync.Pool) {
	for window := minBrotliBits; window <= maxBrotliBits; window++ {
		all[window] = newCompressorPools(11, func(level int) compressionWriter {
			return brotli.NewWriterOptions(nil, brotli.WriterOptions{Quality: level, LGWin: window})
		})
	}
	return all
}()

// zstdWindowBytes limits encoder and decoder memory. Browsers accept at most 8 MB.
const zstdWindowBytes = 512 << 10

func newCompressorPools(maxLevel int, newEncoder func(level int) compressionWriter) (list []*sync.Pool) {
	for level := range maxLevel + 1 {
		list = append(list, &sync.Pool{New: func() any { return &bodyCompressor{compressionWriter: newEncoder(level)} }})
	}
	return list
}

// acceptEncodingQValue returns the q-value, in thousandths, that an Accept-Encoding header gives a coding, or 0 if it is not
// accepted. As in nginx, "*" is ignored.
func acceptEncodingQValue(accept []byte, name string) int {
	for element := range bytes.SplitSeq(accept, []byte(",")) {
		word, weight, weighted := bytes.Cut(element, []byte(";"))
		if !request.EqualFold(bytes.Trim(word, " \t"), []byte(name)) {
			continue
		}
		if !weighted {
			return 1000
		}
		return parseQValue(bytes.Trim(weight, " \t"))
	}
	return 0
}

// parseQValue parses "q=0.5" (RFC 9110, 12.4.2). It returns 0 for malformed input.
func parseQValue(b []byte) int {
	if len(b) < 3 || b[0]|0x20 != 'q' || b[1] != '=' {
		return 0
	}
	digits := b[2:]
	if (digits[0] != '0' && digits[0] != '1') || len(digits) > 5 || (len(digits) > 1 && digits[1] != '.') {
		return 0
	}
	weight := int(digits[0]-'0') * 1000
	unit := 100
	for _, c := range digits[min(2, len(digits)):] {
		if c < '0' || c > '9' {
			return 0
		}
		weight += int(c-'0') * unit
		unit /= 10
	}
	if weight > 1000 {
		return 0
	}
	return weight
}
