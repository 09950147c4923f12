package statuszone

import "sync/atomic"

// TLSCounters counts client TLS handshakes. Only RecordOutcome may be called on a nil *TLSCounters.
type TLSCounters struct {
	outcomes [numOutcomes]atomic.Uint64
}

// HandshakeOutcome is the result of a handshake.
type HandshakeOutcome uint8

// Handshake outcomes. OtherFailure through ServerCertRejected are failures.
const (
	FullHandshake  HandshakeOutcome = iota // succeeded without resumption
	SessionResumed                         // succeeded by session resumption
	OtherFailure                           // failed for a reason not listed below
	NoCommonProtocol
	NoCommonCipher
	TimedOut
	ServerCertRejected // the client rejected the server certificate

	// Client certificate errors, counted in addition to the handshake's outcome.
	NoClientCert
	ExpiredCert
	RevokedCert
	OtherCertError

	NoServerCert // the server had no certificate; counted in addition to OtherFailure
	NotTLS       // the client sent something else; counted in addition to OtherFailure
	numOutcomes  // binary upgrades transfer the counters by outcome number, so add new outcomes just above this line
)

// RecordOutcome records a handshake outcome.
func (t *TLSCounters) RecordOutcome(o HandshakeOutcome) {
	if t != nil {
		t.outcomes[o].Add(1)
	}
}

// OutcomeCount returns the count for an outcome.
func (t *TLSCounters) OutcomeCount(o HandshakeOutcome) uint64 { return t.outcomes[o].Load() }

// HandshakeCounts returns the number of successful and failed handshakes.
func (t *TLSCounters) HandshakeCounts() (done, failed uint64) {
	for o := OtherFailure; o <= ServerCertRejected; o++ {
		failed += t.OutcomeCount(o)
	}
	return t.OutcomeCount(FullHandshake) + t.OutcomeCount(SessionResumed), failed
}

// HasHandshakes reports whether there were any handshakes.
func (t *TLSCounters) HasHandshakes() bool {
	done, failed := t.HandshakeCounts()
	return done+failed > 0
}

// Reset zeroes the counters.
func (t *TLSCounters) Reset() {
	for i := range t.outcomes {
		t.outcomes[i].Store(0)
	}
}

// Save returns the counts for the new process during an upgrade.
func (t *TLSCounters) Save() []uint64 {
	counts := make([]uint64, numOutcomes)
	for o := range counts {
		counts[o] = t.outcomes[o].Load()
	}
	return counts
}

// Load adds the counts of the old process.
func (t *TLSCounters) Load(counts []uint64) {
	for o := range min(len(counts), len(t.outcomes)) {
		t.outcomes[o].Add(counts[o])
	}
}
