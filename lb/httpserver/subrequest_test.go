package httpserver

import (
	"slices"
	"testing"

	"github.com/weir-lb/weir/internal/errorlog"
)

// newLoggingExchange returns an exchange that appends its log lines to lines.
func newLoggingExchange(lines *[]string) *exchange {
	log := errorlog.NewFuncLogger(errorlog.Warn, func(_ errorlog.Level, _ uint64, line string) { *lines = append(*lines, line) })
	c := &conn{front: &Front{log: log}}
	x := &exchange{c: c}
	x.r.Conn = &c.ConnInfo
	x.r.Log = log
	return x
}

// A slow mirror cannot make mirrored requests exhaust memory.
func TestMirrorsAreBounded(t *testing.T) {
	t.Parallel()
	var lines []string
	x := newLoggingExchange(&lines)
	x.c.front.mirrorBytesInFlight.Store(maxMirrorBytes)
	x.Mirror([]byte("/copy"), true)
	want := `mirror request to "/copy" dropped: too many mirror requests in flight, the mirror backend is too slow, client: , server: `
	if held := x.c.front.mirrorBytesInFlight.Load(); held != maxMirrorBytes || !slices.Equal(lines, []string{want}) {
		t.Errorf("%d bytes held, logged %q", held, lines)
	}
}

// A panic in a mirrored request ends only that request. Here the panic is caused by an uninitialized subrequest pool.
func TestMirrorPanicIsRecovered(t *testing.T) {
	t.Parallel()
	var lines []string
	x := newLoggingExchange(&lines)
	x.c.front.mirrorBytesInFlight.Store(5)
	x.serveMirror([]byte("/copy"), 5)
	if held := x.c.front.mirrorBytesInFlight.Load(); held != 0 || len(lines) != 1 {
		t.Errorf("%d bytes held, logged %q", held, lines)
	}
}

// As in nginx, the 52nd nested subrequest is rejected.
func TestSubrequestDepthLimit(t *testing.T) {
	t.Parallel()
	var lines []string
	x := newLoggingExchange(&lines)
	x.r.SubrequestDepth = maxSubrequestDepth
	s := x.Subrequest([]byte("/again"), nil, nil)
	if s != nil || len(lines) != 1 || lines[0] != `subrequests cycle while processing "/again", client: , server: ` {
		t.Errorf("%v, logged %q", s, lines)
	}
}
