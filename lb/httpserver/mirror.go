package httpserver

import (
	"runtime/debug"

	"github.com/weir-lb/weir/internal/errorlog"
)

// maxMirrorBytes limits the memory of mirrored requests in flight, so that a slow mirror cannot exhaust it. Each is
// charged mirrorOverheadBytes plus its header and in-memory body. A body in a file is charged 1/mirrorBodyFileSizeDivisor of its
// size, to protect the disk. A single request may exceed the limit.
const maxMirrorBytes, mirrorOverheadBytes, mirrorBodyFileSizeDivisor = 64 << 20, 16 << 10, 64

// Mirror implements request.SubrequestRunner.
func (x *exchange) Mirror(path []byte, body bool) {
	r := &x.r
	f := x.c.front
	if r.Explanation != nil {
		r.Explainf("mirror: request is mirrored to %s", path)
		if result := x.testResult(); result != nil {
			result.Mirrors = append(result.Mirrors, string(path))
		}
		return
	}
	size := int64(mirrorOverheadBytes + len(r.Header.Buf) + len(r.Body.InMemory) + r.EvalBudget().ReservedBytes)
	size += (r.Body.BufferedSize - int64(len(r.Body.InMemory))) / mirrorBodyFileSizeDivisor
	if now := f.mirrorBytesInFlight.Add(size); now > maxMirrorBytes && now > size {
		f.mirrorBytesInFlight.Add(-size)
		r.LogError(errorlog.Warn, "mirror request to \""+string(path)+"\" dropped: too many mirror requests in flight, the mirror backend is too slow")
		return
	}
	m := &exchange{r: *r.CloneDetached()}
	m.initState(x.c, x.gen, x.listenAddress, x.sniServer)
	m.dropOtherServers() // the mirror may be slow
	m.srv = x.srv
	m.isDebugClient = x.isDebugClient
	if body {
		var err error
		m.r.Body, err = r.Body.Clone()
		if err != nil {
			r.Logf(errorlog.Crit, "mirroring request to %q without its body: cannot share the body (%v)", path, err)
		}
	}
	m.gen.Retain()
	go m.serveMirror(path, size)
}

// serveMirror serves a mirrored request independently of the original.
func (x *exchange) serveMirror(path []byte, size int64) {
	f := x.c.front
	defer func() {
		if panicValue := recover(); panicValue != nil {
			f.log.Logf(errorlog.Alert, x.r.Conn.Number, "panic serving mirror subrequest: %v\n%s", panicValue, debug.Stack())
		}
		x.r.ReleaseLimitConnSlots()
		x.release()
		f.mirrorBytesInFlight.Add(-size)
	}()
	s := f.subExchangePool.Get().(*subrequestExchange)
	x.r.Attach(s)
	s.begin(x, path, x.r.Args)
	x.r.MoveBodyTo(&s.r)
	s.serve()
}
