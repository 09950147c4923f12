package config

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// FingerprintVersion identifies the rules by which a Fingerprint is computed. Nodes compare only fingerprints of the same
// version, so it must be incremented by a change that gives an existing configuration another fingerprint.
const FingerprintVersion = 1

// Fingerprint holds hashes of the directives in the http and stream blocks, which nodes compare to detect configuration drift.
// normalize.go defines which differences do not count.
type Fingerprint struct {
	HTTP      uint64            `json:"http"`      // 0 if there is no such block; upstreams count only by their names
	Stream    uint64            `json:"stream"`    // like HTTP
	Upstreams map[string]uint64 `json:"upstreams"` // by UpstreamKey
}

// Fingerprint returns the fingerprint of the directives from which c was built, or zero if c.Own is set.
func (c *Config) Fingerprint() Fingerprint {
	if c.fingerprint == nil {
		return Fingerprint{}
	}
	return c.fingerprint()
}

// startFingerprint computes c's fingerprint in the background, while the caller compiles c. That shortens a reload by a tenth.
func (c *Config) startFingerprint(tree []*Directive) {
	n := newNormalizer(c)
	fingerprint := sync.OnceValue(func() Fingerprint { return fingerprintOf(n, tree) })
	c.fingerprint = fingerprint
	go func() {
		defer func() { _ = recover() }() // the next call repeats the panic
		fingerprint()
	}()
}

func fingerprintOf(n normalizer, tree []*Directive) Fingerprint {
	f := Fingerprint{Upstreams: map[string]uint64{}}
	h := &blockHasher{normalizer: n, out: bufio.NewWriter(nil)}
	for _, block := range tree {
		var blockType Context
		switch block.Name {
		case "http":
			blockType = InHTTP
			f.HTTP = h.hash(block)
		case "stream":
			blockType = InStream
			f.Stream = h.hash(block)
		default:
			continue
		}
		for _, d := range block.Block {
			if d.isUpstreamBlock() {
				f.Upstreams[string(UpstreamKeyOf(blockType, d.Args[0]))] = h.hash(d)
			}
		}
	}
	return f
}

// isUpstreamBlock distinguishes the upstream directive from a key of that name in a map.
func (d *Directive) isUpstreamBlock() bool { return d.Name == "upstream" && d.spec != nil }

// blockHasher hashes blocks of directives.
type blockHasher struct {
	normalizer
	out   *bufio.Writer         // writes to a hash, which never fails
	stack []normalizedDirective // the directives of the block that is being written, after those of the enclosing blocks
}

// hash returns the first 8 bytes of the SHA-256 of a block's normalized directives.
func (h *blockHasher) hash(block *Directive) uint64 {
	digest := sha256.New()
	h.out.Reset(digest)
	h.writeBlock(block)
	_ = h.out.Flush()
	return binary.BigEndian.Uint64(digest.Sum(nil))
}

func (h *blockHasher) writeBlock(block *Directive) {
	start := len(h.stack)
	h.stack = h.appendBlock(slices.Grow(h.stack, len(block.Block)), block)
	list := h.stack[start:]
	slices.SortStableFunc(list, func(a, b normalizedDirective) int { return strings.Compare(a.orderGroup, b.orderGroup) })
	_ = h.out.WriteByte('{')
	for _, d := range list {
		h.writeWord(d.name)
		for _, arg := range d.args {
			h.writeWord(arg)
		}
		if d.block != nil && !d.block.isUpstreamBlock() {
			h.writeBlock(d.block)
		}
		_ = h.out.WriteByte(';')
	}
	_ = h.out.WriteByte('}')
	h.stack = h.stack[:start]
}

// writeWord writes a word after its length, so that no two lists of words have the same encoding.
func (h *blockHasher) writeWord(word string) {
	word = h.relativePath(word)
	length := strconv.AppendInt(h.out.AvailableBuffer(), int64(len(word)), 10)
	_, _ = h.out.Write(append(length, ':'))
	_, _ = h.out.WriteString(word)
}
