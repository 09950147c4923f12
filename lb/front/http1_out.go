package front

import (
	"errors"
	"os"
	"time"

	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// outputSize is what is held back for the client: a head with a small body
// leaves in one write.
const outputSize = 16 << 10

// takeOut takes the memory for what is held back. It is taken for the making
// of a reply only: requests that wait for a peer have none, so that the few
// buffers in use stay in the processor's cache however many requests there are.
func (x *http1Exchange) takeOut() {
	if x.pooled == nil {
		x.pooled = x.c.front.outputs.Get().(*[]byte)
		x.out = (*x.pooled)[:0]
	}
}

// putOut gives it back; what was still held back is lost.
func (x *http1Exchange) putOut() {
	if x.pooled == nil {
		return
	}
	if c := cap(x.out); c > cap(*x.pooled) && c <= 2*outputSize { // chunks made it grow, and will again
		*x.pooled = x.out
	}
	x.c.front.outputs.Put(x.pooled)
	x.pooled, x.out = nil, nil
}

// Begin implements request.Out.
func (x *http1Exchange) Begin() error {
	r := &x.r
	p := &r.Reply
	x.finalize()
	if r.Verb == request.VerbConnect {
		if p.Close = true; p.Status >= 200 && p.Status < 300 { // to the client this would mean that it is connected
			p.Status, p.Reason = 502, nil
		}
	}
	mayChunk := !p.NoBody && r.Version >= request.HTTP11 && x.loc.Conf.ChunkedTransferEncoding
	if mayChunk && x.loc.Trailers.Any(p.Status) {
		p.Length = -1
	}
	x.chunked = mayChunk && p.Length < 0
	if p.Length < 0 && !p.NoBody && !x.chunked {
		p.Close = true // the body's end is the connection's
	}
	x.keep = x.mayKeep()
	p.Close = !x.keep // for the log
	x.c.keepFor = x.loc.Conf.KeepaliveTimeout
	x.c.WriteWithin(x.loc.Conf.SendTimeout)
	o := http1.HeadOptions{
		Server: x.serverToken(), Chunked: x.chunked, KeepAlive: x.keep, KeepAliveValue: x.loc.KeepaliveHeader,
	}
	now := x.c.front.clock.said.Load()
	if o.Date = now.date; x.loc.UsualToken {
		o.Lead = now.lead
	}
	if p.Date != nil {
		o.Date, o.Lead = p.Date, nil
	}
	x.takeOut()
	from := len(x.out)
	x.out = http1.AppendReplyHead(x.out, r, &o)
	out := x.loc.Filters.Body(r, x)
	if x.mustAbort() {
		x.out = x.out[:from]
		return request.ErrEvaluation
	}
	r.Out = out
	p.HeadSent = true
	p.HeadSize += int64(len(x.out) - from)
	return nil
}

// mayKeep tells whether the connection can serve another request.
func (x *http1Exchange) mayKeep() bool {
	r, c, conf := &x.r, x.c, x.loc.Conf
	switch {
	case r.Reply.Close || !http1.KeepAliveWanted(r) || c.Leaving():
		return false
	case r.Body.Expect && !x.body.Done(): // the body may come or not: nobody can tell where the next request begins
		return false
	case x.once || conf.KeepaliveTimeout <= 0 || uint64(c.requests) >= uint64(conf.KeepaliveRequests):
		return false
	case conf.KeepaliveTime > 0 && c.front.clock.mono.Load()-wire.At(c.Start) >= int64(conf.KeepaliveTime):
		return false
	}
	return !x.loc.RefusesKeepalive(r)
}

// Write implements request.Out: each piece is a chunk of its own where the body is
// chunked.
func (x *http1Exchange) Write(p []byte) error {
	if x.r.Reply.NoBody || len(p) == 0 {
		return nil
	}
	x.r.Reply.BodySent += int64(len(p))
	if x.chunked {
		x.out = http1.AppendChunkHead(x.out, len(p))
	}
	if err := x.put(p); err != nil {
		return err
	}
	if x.chunked {
		x.out = append(x.out, http1.ChunkTail...)
	}
	return nil
}

// hold holds back as much of p as there is room for, and returns the rest.
func (x *http1Exchange) hold(p []byte) (rest []byte) {
	n := max(min(len(p), outputSize-len(x.out)), 0)
	x.out = append(x.out, p[:n]...)
	return p[n:]
}

// uncopied is the length from which on a rest is written where it lies.
const uncopied = outputSize / 2

// put holds bytes back while there is room, and writes when there is none.
func (x *http1Exchange) put(p []byte) error {
	if p = x.hold(p); len(p) == 0 {
		return nil
	}
	if err := x.Flush(); err != nil {
		return err
	}
	if len(p) >= uncopied {
		return x.send(p)
	}
	x.out = append(x.out, p...)
	return nil
}

// Offer is Write without waiting, for upstreams that must not be held up by
// their clients. What the client does not take at once is kept and leaves with
// the next Flush; behind tells that there is such a rest.
func (x *http1Exchange) Offer(p []byte) (behind bool, err error) {
	r := &x.r
	if r.Reply.NoBody || len(p) == 0 {
		return false, nil
	}
	r.Reply.BodySent += int64(len(p))
	if x.chunked {
		x.out = http1.AppendChunkHead(x.out, len(p))
	}
	if behind, err = x.offer(p); err == nil && x.chunked {
		x.out = append(x.out, http1.ChunkTail...)
	}
	return behind, err
}

// offer is put without waiting: what the client does not take is held back, too.
func (x *http1Exchange) offer(p []byte) (behind bool, err error) {
	if p = x.hold(p); len(p) == 0 {
		return false, nil
	}
	if behind, err = x.Push(); err == nil && !behind && len(p) >= uncopied {
		var n int
		n, err = x.give(p)
		p = p[n:]
		behind = len(p) > 0 || x.c.Pending()
	}
	if err != nil {
		return false, err
	}
	x.out = append(x.out, p...)
	return behind, nil
}

// give writes what the client takes at once.
func (x *http1Exchange) give(p []byte) (int, error) {
	n, err := x.c.Stream.Offer(p)
	x.slow = n < len(p) || x.c.Pending()
	x.r.Reply.Sent += int64(n)
	return n, err
}

// Flush implements request.Out.
func (x *http1Exchange) Flush() error {
	if len(x.out) == 0 && !x.c.Pending() {
		return nil
	}
	err := x.send(x.out)
	x.out = x.out[:0]
	return err
}

// Push is Flush without waiting for the client; rest tells that it did not take
// all at once.
func (x *http1Exchange) Push() (rest bool, err error) {
	if len(x.out) == 0 && !x.c.Pending() {
		return false, nil
	}
	n, err := x.give(x.out)
	x.out = x.out[:copy(x.out, x.out[n:])]
	return len(x.out) > 0 || x.c.Pending(), err
}

func (x *http1Exchange) send(p []byte) error {
	n, err := x.c.Stream.Write(p)
	x.wrote(int64(n), err)
	return err
}

// wrote takes note of how a write went that may wait for the client.
func (x *http1Exchange) wrote(n int64, err error) {
	x.r.Reply.Sent += n
	x.stalled = x.stalled || err == wire.ErrTimeout
}

// End implements request.Out.
func (x *http1Exchange) End(trailers *request.Head) error {
	if x.chunked {
		trailers = x.loc.Trailers.Append(&x.r, trailers)
		x.out = http1.AppendLastChunk(x.out, trailers)
		x.r.Reply.Trailers = trailers
	}
	x.r.Reply.Completed = true
	if !x.slow { // otherwise Flush may block, and the request counts until it returns
		x.r.LeavePlaces()
	}
	return x.Flush()
}

// Interim implements request.Out; clients of HTTP/1.0 do not know such replies.
func (x *http1Exchange) Interim(status int, h *request.Head) error {
	if x.r.Version < request.HTTP11 {
		return nil
	}
	if err := x.Flush(); err != nil {
		return err
	}
	head := http1.AppendInterimHead(nil, status, h)
	x.r.Reply.HeadSize += int64(len(head))
	return x.send(head)
}

// SendFile implements request.Out.
func (x *http1Exchange) SendFile(f *os.File, offset, n int64) error {
	if x.r.Reply.NoBody || n == 0 {
		return nil
	}
	if n <= int64(cap(x.out)-len(x.out)) || x.chunked || !x.c.Plain() {
		return x.copyFile(x, f, offset, n)
	}
	sent, moved, err := x.c.SendFile(x.out, f, offset, n)
	x.out = x.out[:0]
	x.wrote(int64(sent)+moved, err)
	x.r.Reply.BodySent += moved
	return err
}

// Splice lets the kernel move n bytes of the body from an upstream's socket;
// see wire.Socket.SpliceFrom. It moves nothing where the bytes must be seen.
func (x *http1Exchange) Splice(src *wire.Socket, n int64, patience time.Duration) (done wire.Splicing) {
	r := &x.r
	if r.Reply.NoBody || x.chunked || !x.c.Plain() {
		return done
	}
	if done.Peer = x.Flush(); done.Peer != nil {
		return done
	}
	done = x.c.SpliceFrom(src, n, patience)
	x.wrote(done.Moved, done.Peer)
	r.Reply.BodySent += done.Moved
	return done
}

// stalledReply is what the log says of a client that has taken nothing for send_timeout.
const stalledReply = "client timed out (110: Connection timed out) while sending to client"

// errLeft ends a pause whose client has gone.
var errLeft = errors.New("client prematurely closed connection")

// unwatchedPause is so short that a client that leaves meanwhile may be noticed
// at its end.
const unwatchedPause = 20 * time.Millisecond

// Pause implements request.Out.
func (x *http1Exchange) Pause(d time.Duration) error {
	if err := x.Flush(); err != nil { // the head may still be held back
		return err
	}
	if d <= unwatchedPause {
		time.Sleep(d)
		return nil
	}
	left := make(chan struct{})
	if err := x.c.front.pauses.Watch(&x.c.Socket, func() { close(left) }); err != nil {
		return err
	}
	defer x.c.front.pauses.Unwatch(&x.c.Socket)
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-left:
		x.left = true
		return errLeft
	}
}

// Watch implements request.Out.
func (x *http1Exchange) Watch(gone func()) {
	if err := x.c.front.watcher.Watch(&x.c.Socket, gone); err != nil {
		x.r.LogError(errorlog.Alert, "epoll_ctl() failed ("+errno.Text(err)+")")
	}
}

// Unwatch implements request.Out.
func (x *http1Exchange) Unwatch() { x.c.front.watcher.Unwatch(&x.c.Socket) }

// Tunnel implements request.Out.
func (x *http1Exchange) Tunnel() (request.Tunnel, bool) {
	x.loc.Filters.Head(&x.r)
	o := http1.HeadOptions{Server: x.serverToken(), Date: x.c.front.clock.date()}
	x.takeOut()
	x.out = http1.AppendReplyHead(x.out, &x.r, &o)
	x.r.Reply.HeadSent = true
	x.r.Reply.HeadSize += int64(len(x.out))
	if err := x.Flush(); err != nil {
		return nil, false
	}
	x.putOut()
	x.gen.EnterTunnel()
	x.tunnel = true
	return &http1Tunnel{x}, true
}

// http1Tunnel is a client's connection after it left HTTP.
type http1Tunnel struct{ j *http1Exchange }

// Each implements request.Tunnel.
func (t *http1Tunnel) Each(take func(p []byte) error, alive func() (until int64)) error {
	x := t.j
	if first := x.in[x.pos:x.end]; len(first) > 0 {
		x.pos = x.end
		if err := take(first); err != nil {
			return err
		}
	}
	return x.c.Each(take, alive)
}

// Write implements request.Tunnel.
func (t *http1Tunnel) Write(p []byte) (int, error) { return t.j.c.Stream.Write(p) }

// Interrupt implements request.Tunnel.
func (t *http1Tunnel) Interrupt() { t.j.c.Interrupt() }
