package gossip

import (
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

const (
	maxKeyMismatchHosts = 1024
	// How long a host may use an unknown encryption key before that is logged; it may be joining or about to learn a new key.
	keyMismatchLogDelay   = 10 * time.Second
	keyMismatchResetAfter = time.Minute // once a host has sent no unknown encryption key for this long, its keyMismatchLogDelay starts over
)

// logger writes this package's log. It is safe for concurrent use.
type logger struct {
	write                 func(level, text string)
	statsCounters         *counters
	duplicateLineThrottle errorlog.Throttle
	rejectionThrottle     errorlog.RejectionLogThrottle
	mu                    sync.Mutex
	keyMismatches         map[string]*keyMismatch // the hosts that send with an unknown gossip encryption key

	lastTCPOnlyPingAckTime atomic.Int64 // when a ping was last acked only over TCP, in Unix nanoseconds; parsed from memberlist's log
}

// keyMismatch tracks how long a host has been sending with an unknown gossip encryption key, and how often it did so
// within keyMismatchLogDelay.
type keyMismatch struct {
	firstSeen, lastSeen time.Time
	unloggedCount       uint64
}

// logThrottled logs a line, unless one with the same key was logged recently.
func (l *logger) logThrottled(level, key, text string) {
	if suppressed, ok := l.duplicateLineThrottle.Allow(key, 1); ok {
		l.write(level, text+errorlog.SuppressedCountSuffix(suppressed))
	}
}

// logRejection counts and logs a rejected packet or stream.
func (l *logger) logRejection(counter *atomic.Uint64, from, why string) {
	counter.Add(1)
	if line := l.rejectionThrottle.Message(from, why); line != "" {
		l.write("warn", "gossip: "+line)
	}
}

// rejectUnknownKey rejects a sender that uses an unknown encryption key, but logs it only if the mismatch persists. A
// brief mismatch is normal when the cluster's first gossip key is committed or a node joins, because nodes learn the
// key at slightly different times.
func (l *logger) rejectUnknownKey(from string) {
	host, _, err := net.SplitHostPort(from)
	if err != nil {
		host = from
	}
	l.mu.Lock()
	s := l.keyMismatches[host]
	now := time.Now()
	if s == nil || now.Sub(s.lastSeen) >= keyMismatchResetAfter {
		if len(l.keyMismatches) >= maxKeyMismatchHosts {
			clear(l.keyMismatches)
		}
		s = &keyMismatch{firstSeen: now}
		l.keyMismatches[host] = s
	}
	s.lastSeen = now
	persistent := now.Sub(s.firstSeen) >= keyMismatchLogDelay
	if persistent {
		l.statsCounters.unknownKeyInGrace.Add(-s.unloggedCount)
		l.statsCounters.unauthenticated.Add(s.unloggedCount)
		s.unloggedCount = 0
	} else {
		l.statsCounters.unknownKeyInGrace.Add(1)
		s.unloggedCount++
	}
	l.mu.Unlock()
	if persistent {
		l.logRejection(&l.statsCounters.unauthenticated, from, "not encrypted with this cluster's key; check the cluster secret")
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
	for _, k := range memberlistLogRules() {
		if strings.Contains(text, k.substring) {
			k.handle(l, from, text)
			return len(line), nil
		}
	}
	if level == "warn" || level == "error" {
		l.logThrottled("info", text, "gossip: "+text)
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
	return &logger{write: write, statsCounters: counts, keyMismatches: map[string]*keyMismatch{}}
}

// memberlistLogRule handles the memberlist log lines that contain a substring.
type memberlistLogRule struct {
	substring string
	handle    func(l *logger, from, text string)
}

func memberlistLogRules() []memberlistLogRule {
	unauthenticated := func(why string) func(*logger, string, string) {
		return func(l *logger, from, _ string) { l.logRejection(&l.statsCounters.unauthenticated, from, why) }
	}
	unknownKey := func(l *logger, from, _ string) { l.rejectUnknownKey(from) }
	malformed := func(l *logger, from, _ string) {
		l.logRejection(&l.statsCounters.malformedMessages, from, "malformed message")
	}
	ignore := func(*logger, string, string) {}
	return []memberlistLogRule{
		// memberlist reports a connection without any data in this way too, such as that of a probe that has timed out.
		{`stream with unacceptable label ""`, unauthenticated("the connection was closed unused, as after a timeout, or is not from weir")},
		{"with unacceptable label", unauthenticated("wrong or missing cluster name")},
		{"Decrypt packet failed", unknownKey},
		{"No installed keys could decrypt", unknownKey},
		{"no installed keys could decrypt", unknownKey}, // for TCP streams, memberlist starts this message in lower case
		{"remote state is not encrypted", unauthenticated("connection is not encrypted")},
		{"stream label header", unauthenticated("not a gossip connection")},
		{"cannot decode label", unauthenticated("not a gossip packet")},
		{"label header cannot be empty", unauthenticated("not a gossip packet")},
		{"is larger than limit", func(l *logger, from, _ string) {
			l.logRejection(&l.statsCounters.oversizedStreams, from, "message too large")
		}},
		{errOversized.Error(), func(l *logger, from, _ string) {
			l.logRejection(&l.statsCounters.oversizedStreams, from, "message too large")
		}},
		{"ignoring alive message", ignore}, // weir's NotifyAlive has already logged this
		{"Failed to decode", malformed},
		{"not supported", malformed},
		{"missing message type", malformed},
		{"invalid msgType", malformed},
		{"invalid checksum", malformed},
		{"failed to receive", unauthenticated("not a gossip connection")},
		{"Conflicting address", ignore}, // weir's NotifyConflict has already logged this
		{"but UDP probes failed", func(l *logger, _, text string) {
			l.statsCounters.tcpOnlyPings.Add(1)
			l.lastTCPOnlyPingAckTime.Store(time.Now().UnixNano())
			l.logThrottled("warn", "packets lost",
				"gossip: UDP probes fail although TCP works: "+text+"; check that the firewall allows UDP on the gossip port")
		}},
		{"handler queue full", func(l *logger, _, text string) {
			l.statsCounters.droppedPackets.Add(1)
			l.logThrottled("warn", "queue full", "gossip: "+text)
		}},
		{"Error accepting TCP", func(l *logger, _, text string) { l.logThrottled("error", "accept", "gossip: "+text) }},
	}
}
