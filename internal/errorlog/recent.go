package errorlog

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

const (
	recentPerRing     = 200
	maxRecentFieldLen = 256
)

// Recent keeps the latest messages up to level Notice in memory, because a process cannot read back stderr, syslog or a file of root.
// The zero value is ready to use and safe for concurrent use.
type Recent struct {
	// Each level has its own rings, so that a flood of failed requests displaces neither a panic nor a message about the cluster.
	ofProcess, ofConnections [Notice]ring
}

type ring struct {
	count   atomic.Uint64
	entries [recentPerRing]atomic.Pointer[Entry]
}

// Entry is a message that Recent has kept.
type Entry struct {
	Time    time.Time
	Level   Level
	Conn    uint64
	Message string
	// These are the context fields of the same names. Others, such as the client's address, are not kept.
	Server, Request, Upstream string

	sequence uint64
}

func (r *Recent) add(level Level, conn uint64, message string, fields []ContextField) {
	if r == nil || level < Emerg || level > Notice {
		return
	}
	e := &Entry{Time: time.Now(), Level: level, Conn: conn, Message: strings.Clone(message[:min(len(message), maxLineLen)])}
	for _, f := range slices.Backward(fields) { // an error_log_tag comes last, and may repeat a name
		value := f.Value[:min(len(f.Value), maxRecentFieldLen)]
		switch f.Name {
		case "server":
			e.Server = string(value)
		case "request":
			e.Request = string(value)
		case "upstream":
			e.Upstream = string(value)
		}
	}
	target := &r.ofProcess[level-Emerg]
	if conn != 0 {
		target = &r.ofConnections[level-Emerg]
	}
	e.sequence = target.count.Add(1)
	target.entries[e.sequence%recentPerRing].Store(e)
}

// Entries returns the messages, oldest first.
func (r *Recent) Entries() (list []Entry) {
	for level := range Notice {
		list = r.ofProcess[level].appendTo(list)
		list = r.ofConnections[level].appendTo(list)
	}
	slices.SortFunc(list, func(a, b Entry) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.sequence, b.sequence)) })
	return list
}

func (r *ring) appendTo(list []Entry) []Entry {
	for i := range r.entries {
		if e := r.entries[i].Load(); e != nil {
			list = append(list, *e)
		}
	}
	return list
}
