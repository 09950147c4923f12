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
	keysKept   = 1024
	keysDiffer = 10 * time.Second // who joins, and who is about to hear of a new key, is no stranger for that long
	keysPause  = time.Minute      // after which it begins anew
)

// logger writes the log of this package. It may be used by many goroutines.
type logger struct {
	write    func(level, text string)
	counts   *counters
	repeats  errorlog.Repeats
	refusals errorlog.Refusals
	mu       sync.Mutex
	keys     map[string]*stretch // of addresses that use a key of which this node does not know

	pingedByTCP atomic.Int64 // when a ping was last acknowledged only by TCP, which memberlist reports only in its log; ns since 1970
}

// stretch is how long something has been going on, and how often it came before it was clear that it lasts.
type stretch struct {
	first, last time.Time
	early       uint64
}

// tell writes a line, unless one with the same key has just been written.
func (l *logger) tell(level, key, text string) {
	if untold, may := l.repeats.May(key, 1); may {
		l.write(level, text+errorlog.More(untold))
	}
}

// refuse counts something that came from outside and tells of it.
func (l *logger) refuse(counter *atomic.Uint64, from, why string) {
	counter.Add(1)
	if line := l.refusals.Line(from, why); line != "" {
		l.write("warn", "gossip: "+line)
	}
}

// keyless is refuse for who uses a key that this node does not have, if that lasts. When the first key is agreed on, and when a node
// joins, one of the two hears of the other's key a moment later: that is no stranger.
func (l *logger) keyless(from string) {
	host, _, err := net.SplitHostPort(from)
	if err != nil {
		host = from
	}
	l.mu.Lock()
	s, now := l.keys[host], time.Now()
	if s == nil || now.Sub(s.last) >= keysPause {
		if len(l.keys) >= keysKept {
			clear(l.keys)
		}
		s = &stretch{first: now}
		l.keys[host] = s
	}
	s.last = now
	lasts := now.Sub(s.first) >= keysDiffer
	if lasts {
		l.counts.early.Add(-s.early)
		l.counts.strangers.Add(s.early)
		s.early = 0
	} else {
		l.counts.early.Add(1)
		s.early++
	}
	l.mu.Unlock()
	if lasts {
		l.refuse(&l.counts.strangers, from, "it is not encrypted with a key of this cluster")
	}
}

// Write takes the lines of memberlist's log. Most are of no use to anyone but its authors.
func (l *logger) Write(line []byte) (int, error) {
	text := strings.TrimSpace(string(line))
	level, text := levelOf(text)
	from := ""
	if at := strings.LastIndex(text, "from="); at >= 0 {
		from = text[at+len("from="):]
	}
	for _, k := range kinds() {
		if strings.Contains(text, k.words) {
			k.tell(l, from, text)
			return len(line), nil
		}
	}
	if level == "warn" || level == "error" {
		l.tell("info", text, "gossip: "+text)
	}
	return len(line), nil
}

// levelOf cuts memberlist's marks off a line.
func levelOf(text string) (level, rest string) {
	for mark, level := range map[string]string{"[ERR] ": "error", "[WARN] ": "warn", "[INFO] ": "info", "[DEBUG] ": "debug"} {
		if rest, ok := strings.CutPrefix(text, mark); ok {
			return level, strings.TrimPrefix(rest, "memberlist: ")
		}
	}
	return "error", text
}

func newLogger(write func(level, text string), counts *counters) *logger {
	return &logger{write: write, counts: counts, keys: map[string]*stretch{}}
}

// kind is a sort of line of memberlist's log, by words in it, and what becomes of it.
type kind struct {
	words string
	tell  func(l *logger, from, text string)
}

func kinds() []kind {
	stranger := func(why string) func(*logger, string, string) {
		return func(l *logger, from, _ string) { l.refuse(&l.counts.strangers, from, why) }
	}
	keyless := func(l *logger, from, _ string) { l.keyless(from) }
	malformed := func(l *logger, from, _ string) { l.refuse(&l.counts.malformed, from, "a malformed message") }
	nothing := func(*logger, string, string) {}
	return []kind{
		{"with unacceptable label", stranger("it belongs to another cluster, or to none")},
		{"Decrypt packet failed", keyless},
		{"No installed keys could decrypt", keyless},
		{"no installed keys could decrypt", keyless}, // a stream
		{"remote state is not encrypted", stranger("it is not encrypted")},
		{"stream label header", stranger("it is no stream of gossip")},
		{"cannot decode label", stranger("it is no packet of gossip")},
		{"label header cannot be empty", stranger("it is no packet of gossip")},
		{"is larger than limit", func(l *logger, from, _ string) { l.refuse(&l.counts.oversized, from, "it is too long") }},
		{errOversized.Error(), func(l *logger, from, _ string) { l.refuse(&l.counts.oversized, from, "it is too long") }},
		{"ignoring alive message", nothing}, // told by Admit's caller
		{"Failed to decode", malformed},
		{"not supported", malformed},
		{"missing message type", malformed},
		{"invalid msgType", malformed},
		{"invalid checksum", malformed},
		{"failed to receive", stranger("it is no stream of gossip")},
		{"Conflicting address", nothing}, // NotifyConflict tells it
		{"but UDP probes failed", func(l *logger, _, text string) {
			l.counts.lostPackets.Add(1)
			l.pingedByTCP.Store(time.Now().UnixNano())
			l.tell("warn", "packets lost", "gossip: packets get lost that streams do not: "+text+"; is UDP let through?")
		}},
		{"handler queue full", func(l *logger, _, text string) {
			l.counts.dropped.Add(1)
			l.tell("warn", "queue full", "gossip: "+text)
		}},
		{"Error accepting TCP", func(l *logger, _, text string) { l.tell("error", "accept", "gossip: "+text) }},
	}
}
