package variable

import (
	"encoding/binary"
	"math"

	"github.com/weir-lb/weir/config"
)

// Split is a compiled split_clients block: the hash of a template selects the variable's value.
type Split struct {
	conf       *config.SplitClients
	declareErr error // name conflict, reported by Compile
	source     *Template
	buckets    []bucket
}

// bucket is a value with the exclusive upper bound of the hashes that select it. The catch-all bucket extends to the
// largest hash.
type bucket struct {
	limit uint64
	value *Template
}

// NewSplit declares the variable of a split_clients block. Compile must be called before the variable is read.
func NewSplit(t *Table, conf *config.SplitClients) *Split {
	s := &Split{conf: conf}
	s.declareErr = t.AddBlock(conf.Name, s.get)
	return s
}

// Compile compiles the block's templates.
func (s *Split) Compile(t *Table) (err error) {
	if s.declareErr != nil {
		return s.conf.Pos.Errorf("%v", s.declareErr)
	}
	if s.source, err = CompileConfig(t, s.conf.Source); err != nil {
		return err
	}
	last, sum := uint64(0), 0
	for _, p := range s.conf.Parts {
		value, err := CompileConfig(t, p.Value)
		if err != nil {
			return err
		}
		part := bucket{math.MaxUint32 + 1, value}
		if p.Percent != 0 {
			// Round each percentage separately, as nginx does, so that a client falls into the same bucket.
			last += uint64(p.Percent) * math.MaxUint32 / 10000
			if sum += p.Percent; sum < 10000 { // at 100%, the bucket also gets the rounding remainder
				part.limit = last
			}
		}
		s.buckets = append(s.buckets, part)
	}
	return nil
}

func (s *Split) get(src Source) ([]byte, bool) {
	hash := uint64(murmur2(s.source.Value(src)))
	for i := range s.buckets {
		if hash < s.buckets[i].limit {
			return s.buckets[i].value.Value(src), true
		}
	}
	return nil, true
}

// murmur2 is Austin Appleby's 32-bit MurmurHash2 with seed 0.
func murmur2(b []byte) uint32 {
	const m = 0x5bd1e995
	h := uint32(len(b))
	for ; len(b) >= 4; b = b[4:] {
		k := binary.LittleEndian.Uint32(b) * m
		k = (k ^ k>>24) * m
		h = h*m ^ k
	}
	switch len(b) {
	case 3:
		h ^= uint32(b[2]) << 16
		fallthrough
	case 2:
		h ^= uint32(b[1]) << 8
		fallthrough
	case 1:
		h = (h ^ uint32(b[0])) * m
	}
	h = (h ^ h>>13) * m
	return h ^ h>>15
}
