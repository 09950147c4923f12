package front

import (
	"runtime/debug"

	"github.com/weir-lb/weir/lb/errorlog"
)

// maxMirrorBytes limits the memory of mirrored requests in flight, so that a slow mirror cannot exhaust it. Each is
// charged mirrorOverhead plus its header and in-memory body. A body in a file is charged 1/mirrorFileDivisor of its
// size, to protect the disk. A single request may exceed the limit.
const maxMirrorBytes, mirrorOverhead, mirrorFileDivisor = 64 << 20, 16 << 10, 64

// Mirror implements request.Chain.
func (x *exchange) Mirror(path []byte, body bool) {
	r, f := &x.r, x.c.front
	if r.Explanation != nil {
		r.Explainf("mirror: a copy goes to %s", path)
		return
	}
	size := int64(mirrorOverhead + len(r.Header.Buf) + len(r.Body.Memory) + r.Budget().Size)
	size += (r.Body.Size - int64(len(r.Body.Memory))) / mirrorFileDivisor
	if now := f.mirrorBytes.Add(size); now > maxMirrorBytes && now > size {
		f.mirrorBytes.Add(-size)
		r.LogError(errorlog.Warn, "the request is not copied to \""+string(path)+"\", since too many copies are under way: what answers them is too slow")
		return
	}
	m := &exchange{r: *r.CloneDetached()}
	m.initState(x.c, x.gen, x.address, x.sni)
	m.srv = x.srv
	if body {
		var err error
		if m.r.Body, err = r.Body.Clone(); err != nil {
			r.Logf(errorlog.Crit, "the request is copied to %q without its body, which could not be shared (%v)", path, err)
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
			f.log.Logf(errorlog.Alert, x.r.Conn.Number, "copied request given up after a fault in weir: %v\n%s", panicValue, debug.Stack())
		}
		x.r.ReleaseConnSlots()
		x.release()
		f.mirrorBytes.Add(-size)
	}()
	s := f.subrequests.Get().(*subExchange)
	x.r.Attach(s)
	s.begin(x, path, x.r.Args)
	x.r.MoveBodyTo(&s.r)
	s.serve()
}
