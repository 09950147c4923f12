package variable

import (
	"encoding/binary"
	"math"

	"github.com/weir-lb/weir/config"
)

// SplitClients is a compiled split_clients block: the hash of a template selects the variable's value.
type SplitClients struct {
	conf            *config.SplitClients
	nameConflictErr error // set if the variable's name is already taken; Compile returns it
	keyTemplate     *Template
	buckets         []splitBucket
}

// splitBucket is a value with the exclusive upper bound of the hashes that select it. The catch-all bucket extends to the
// largest hash.
type splitBucket struct {
	hashUpperBound uint64
	value          *Template
}

// NewSplitClients declares the variable of a split_clients block. Compile must be called before the variable is read.
func NewSplitClients(t *Table, conf *config.SplitClients) *SplitClients {
	s := &SplitClients{conf: conf}
	s.nameConflictErr = t.AddMappedVariable(conf.Name, s.get)
	return s
}

// Compile compiles the block's templates.
func (s *SplitClients) Compile(t *Table) (err error) {
	if s.nameConflictErr != nil {
		return s.conf.Pos.Errorf("%v", s.nameConflictErr)
	}
	s.keyTemplate, err = CompileConfig(t, s.conf.Source)
	if err != nil {
		return err
	}
	last := uint64(0)
	sum := 0
	for _, p := range s.conf.Parts {
		value, err := CompileConfig(t, p.Value)
		if err != nil {
			return err
		}
		part := splitBucket{math.MaxUint32 + 1, value}
		if p.Percent != 0 {
			// Round each percentage separately, as nginx does, so that a client gets the same bucket as in nginx.
			last += uint64(p.Percent) * math.MaxUint32 / 10000
			sum += p.Percent
			if sum < 10000 { // once the percentages add up to 100%, this bucket takes all remaining hashes
				part.hashUpperBound = last
			}
		}
		s.buckets = append(s.buckets, part)
	}
	return nil
}

func (s *SplitClients) get(src Source) ([]byte, bool) {
	hash := uint64(murmur2(s.keyTemplate.Value(src)))
	for i := range s.buckets {
		if hash < s.buckets[i].hashUpperBound {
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
