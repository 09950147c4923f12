package statuszone

import "sync/atomic"

// TLS counts client TLS handshakes. Only Count may be called on a nil *TLS.
type TLS struct {
	outcomes [numOutcomes]atomic.Uint64
}

// Outcome is the result of a handshake.
type Outcome uint8

// Handshake outcomes. Failed through PeerRejected are failures.
const (
	FullHandshake Outcome = iota // succeeded without resumption
	Resumed                      // succeeded by session resumption
	Failed                       // failed for a reason not listed below
	NoCommonProtocol
	NoCommonCipher
	TimedOut
	PeerRejected // the client rejected the server certificate

	// Client certificate errors, counted in addition to the handshake's outcome.
	NoCert
	ExpiredCert
	RevokedCert
	OtherCert
	numOutcomes // counts are passed by index during an upgrade, so add new outcomes last
)

// Count records a handshake outcome.
func (t *TLS) Count(o Outcome) {
	if t != nil {
		t.outcomes[o].Add(1)
	}
}

// Get returns the count for an outcome.
func (t *TLS) Get(o Outcome) uint64 { return t.outcomes[o].Load() }

// Handshakes returns the number of successful and failed handshakes.
func (t *TLS) Handshakes() (done, failed uint64) {
	for o := Failed; o <= PeerRejected; o++ {
		failed += t.Get(o)
	}
	return t.Get(FullHandshake) + t.Get(Resumed), failed
}

// Used reports whether there were any handshakes.
func (t *TLS) Used() bool {
	done, failed := t.Handshakes()
	return done+failed > 0
}

// Reset zeroes the counters.
func (t *TLS) Reset() {
	for i := range t.outcomes {
		t.outcomes[i].Store(0)
	}
}

// Save returns the counts for the new process during an upgrade.
func (t *TLS) Save() []uint64 {
	counts := make([]uint64, numOutcomes)
	for o := range counts {
		counts[o] = t.outcomes[o].Load()
	}
	return counts
}

// Load adds the counts of the old process.
func (t *TLS) Load(counts []uint64) {
	for o := range min(len(counts), len(t.outcomes)) {
		t.outcomes[o].Add(counts[o])
	}
}
