package gossip

import (
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
)

const (
	maxMismatchHosts = 1024
	keyMismatchGrace = 10 * time.Second // tolerated while a node joins or is about to learn a new key
	keyMismatchReset = time.Minute      // after this long without a mismatch, the grace period restarts
)

// logger writes this package's log. It is safe for concurrent use.
type logger struct {
	write      func(level, text string)
	counts     *counters
	repeats    errorlog.Throttle
	refusals   errorlog.RejectionThrottle
	mu         sync.Mutex
	mismatches map[string]*keyMismatch // by host, for senders that use an unknown key

	pingedByTCP atomic.Int64 // last ping acked only by TCP, which memberlist reports only in its log; Unix nanoseconds
}

// keyMismatch tracks how long a host has been using an unknown key, and how often it did so during the grace period.
type keyMismatch struct {
	first, last time.Time
	duringGrace uint64
}

// logLimited logs a line, unless one with the same key was logged recently.
func (l *logger) logLimited(level, key, text string) {
	if suppressed, ok := l.repeats.Allow(key, 1); ok {
		l.write(level, text+errorlog.SuppressedSuffix(suppressed))
	}
}

// reject counts and logs a rejected packet or stream.
func (l *logger) reject(counter *atomic.Uint64, from, why string) {
	counter.Add(1)
	if line := l.refusals.Message(from, why); line != "" {
		l.write("warn", "gossip: "+line)
	}
}

// rejectUnknownKey rejects a sender that uses an unknown key, but logs it only if the mismatch persists. A brief
// mismatch is normal when the first key is committed or a node joins, because one side learns the key a moment later.
func (l *logger) rejectUnknownKey(from string) {
	host, _, err := net.SplitHostPort(from)
	if err != nil {
		host = from
	}
	l.mu.Lock()
	s, now := l.mismatches[host], time.Now()
	if s == nil || now.Sub(s.last) >= keyMismatchReset {
		if len(l.mismatches) >= maxMismatchHosts {
			clear(l.mismatches)
		}
		s = &keyMismatch{first: now}
		l.mismatches[host] = s
	}
	s.last = now
	persistent := now.Sub(s.first) >= keyMismatchGrace
	if persistent {
		l.counts.keyPending.Add(-s.duringGrace)
		l.counts.unauthenticated.Add(s.duringGrace)
		s.duringGrace = 0
	} else {
		l.counts.keyPending.Add(1)
		s.duringGrace++
	}
	l.mu.Unlock()
	if persistent {
		l.reject(&l.counts.unauthenticated, from, "it is not encrypted with a key of this cluster")
	}
}

// Write receives memberlist's log lines. It translates the relevant ones and drops most others.
func (l *logger) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	level, text := parseLevel(text)
	from := ""
	if at := strings.LastIndex(text, "from="); at >= 0 {
		from = text[at+len("from="):]
	}
	for _, k := range logRules() {
		if strings.Contains(text, k.substring) {
			k.handle(l, from, text)
			return len(line), nil
		}
	}
	if level == "warn" || level == "error" {
		l.logLimited("info", text, "gossip: "+text)
	}
	return len(line), nil
}

// parseLevel splits memberlist's level prefix off a line.
func parseLevel(text string) (level, rest string) {
	for prefix, level := range map[string]string{"[ERR] ": "error", "[WARN] ": "warn", "[INFO] ": "info", "[DEBUG] ": "debug"} {
		if rest, ok := strings.CutPrefix(text, prefix); ok {
			return level, strings.TrimPrefix(rest, "memberlist: ")
		}
	}
	return "error", text
}

func newLogger(write func(level, text string), counts *counters) *logger {
	return &logger{write: write, counts: counts, mismatches: map[string]*keyMismatch{}}
}

// logRule handles the memberlist log lines that contain a substring.
type logRule struct {
	substring string
	handle    func(l *logger, from, text string)
}

func logRules() []logRule {
	unauthenticated := func(why string) func(*logger, string, string) {
		return func(l *logger, from, _ string) { l.reject(&l.counts.unauthenticated, from, why) }
	}
	unknownKey := func(l *logger, from, _ string) { l.rejectUnknownKey(from) }
	malformed := func(l *logger, from, _ string) { l.reject(&l.counts.malformed, from, "a malformed message") }
	ignore := func(*logger, string, string) {}
	return []logRule{
		{"with unacceptable label", unauthenticated("it belongs to another cluster, or to none")},
		{"Decrypt packet failed", unknownKey},
		{"No installed keys could decrypt", unknownKey},
		{"no installed keys could decrypt", unknownKey}, // on a stream
		{"remote state is not encrypted", unauthenticated("it is not encrypted")},
		{"stream label header", unauthenticated("it is no stream of gossip")},
		{"cannot decode label", unauthenticated("it is no packet of gossip")},
		{"label header cannot be empty", unauthenticated("it is no packet of gossip")},
		{"is larger than limit", func(l *logger, from, _ string) { l.reject(&l.counts.oversized, from, "it is too long") }},
		{errOversized.Error(), func(l *logger, from, _ string) { l.reject(&l.counts.oversized, from, "it is too long") }},
		{"ignoring alive message", ignore}, // logged by NotifyAlive
		{"Failed to decode", malformed},
		{"not supported", malformed},
		{"missing message type", malformed},
		{"invalid msgType", malformed},
		{"invalid checksum", malformed},
		{"failed to receive", unauthenticated("it is no stream of gossip")},
		{"Conflicting address", ignore}, // logged by NotifyConflict
		{"but UDP probes failed", func(l *logger, _, text string) {
			l.counts.lostPackets.Add(1)
			l.pingedByTCP.Store(time.Now().UnixNano())
			l.logLimited("warn", "packets lost", "gossip: packets get lost that streams do not: "+text+"; is UDP let through?")
		}},
		{"handler queue full", func(l *logger, _, text string) {
			l.counts.dropped.Add(1)
			l.logLimited("warn", "queue full", "gossip: "+text)
		}},
		{"Error accepting TCP", func(l *logger, _, text string) { l.logLimited("error", "accept", "gossip: "+text) }},
	}
}
