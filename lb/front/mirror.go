package front

import (
	"runtime/debug"

	"github.com/weir-lb/weir/lb/errorlog"
)

// mostMirrored bounds the memory of copied requests that are under way, lest a slow
// mirror fill it. Each counts for mirrorCost bytes, and for what it brings; bodies in
// files count for a part of their size, lest these fill the disk. One alone may be as
// large as it is.
const mostMirrored, mirrorCost, fileShare = 64 << 20, 16 << 10, 64

// Mirror implements request.Chain.
func (x *exchange) Mirror(path []byte, body bool) {
	r, f := &x.r, x.c.front
	if r.Explanation != nil {
		r.Explainf("mirror: a copy goes to %s", path)
		return
	}
	size := int64(mirrorCost + len(r.Head.Buf) + len(r.Body.Memory) + r.Budget().Size)
	size += (r.Body.Size - int64(len(r.Body.Memory))) / fileShare
	if now := f.mirrored.Add(size); now > mostMirrored && now > size {
		f.mirrored.Add(-size)
		r.LogError(errorlog.Warn, "the request is not copied to \""+string(path)+"\", since too many copies are under way: what answers them is too slow")
		return
	}
	m := &exchange{r: *r.Detached()}
	m.place(x.c, x.gen, x.address, x.sni)
	m.srv = x.srv
	if body {
		var err error
		if m.r.Body, err = r.Body.Copy(); err != nil {
			r.Logf(errorlog.Crit, "the request is copied to %q without its body, which could not be shared (%v)", path, err)
		}
	}
	m.gen.Hold()
	go m.mirror(path, size)
}

// mirror serves a copied request, which waits for nobody.
func (x *exchange) mirror(path []byte, size int64) {
	f := x.c.front
	defer func() {
		if fault := recover(); fault != nil {
			f.log.Logf(errorlog.Alert, x.r.Conn.Number, "copied request given up after a fault in weir: %v\n%s", fault, debug.Stack())
		}
		x.r.LeavePlaces()
		x.leave()
		f.mirrored.Add(-size)
	}()
	s := f.subrequests.Get().(*subExchange)
	x.r.Lend(s)
	s.begin(x, path, x.r.Args)
	x.r.Repeat(&s.r)
	s.serve()
}
