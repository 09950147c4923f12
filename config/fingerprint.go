package config

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"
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

// fingerprintOf returns the fingerprint of the directives from which cfg was built.
func fingerprintOf(cfg *Config, tree []*Directive) Fingerprint {
	f := Fingerprint{Upstreams: map[string]uint64{}}
	h := &blockHasher{normalizer: newNormalizer(cfg), out: bufio.NewWriter(nil)}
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
	out *bufio.Writer // writes to a hash, which never fails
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
	list := h.normalizeBlock(block)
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
}

// writeWord writes a word after its length, so that no two lists of words have the same encoding.
func (h *blockHasher) writeWord(word string) {
	word = h.relativePath(word)
	length := strconv.AppendInt(h.out.AvailableBuffer(), int64(len(word)), 10)
	_, _ = h.out.Write(append(length, ':'))
	_, _ = h.out.WriteString(word)
}
