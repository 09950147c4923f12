package proxy

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"syscall"

	"github.com/weir-lb/weir/lb/http2"
	"github.com/weir-lb/weir/lb/request"
)

// body is the request's body on its way to the peer.
type body struct {
	r      *request.Request
	own    []byte // proxy_set_body, or of a health check
	isOwn  bool
	omit   bool // proxy_pass_request_body off
	kept   bool // it can be sent again
	length int64

	copyLimit int64  // up to this size an unbuffered body is copied for $request_body; 0: never
	copied    []byte // set by the upload once the body is complete

	upload *upload // in work beside the wait for the reply; nil: none was begun
}

// upload is a body that a goroutine of its own writes to the peer.
type upload struct {
	to       bodyWriter
	sent     atomic.Int64                  // bytes of the body
	answered atomic.Bool                   // the reply has begun: an error must not cut it short
	client   atomic.Pointer[request.Error] // why the client's body is not whole; set before the peer is told
	done     chan struct{}
	err      error // once done is closed
}

// bodyWriter takes a request's body in the framing of the peer's protocol.
type bodyWriter interface {
	send(p []byte, last bool) error
	// trail ends the body, with trailers where there are any.
	trail(trailers *request.Head) error
	// breakOff ends the body in such a way that the peer does not take it for
	// the whole.
	breakOff()
	// Interrupt wakes the fetch that waits for the reply.
	Interrupt()
	// abort makes a send end with an error, from another goroutine.
	abort()
}

// open takes the body in, or prepares to pass it on as it comes.
func (b *body) open(x *fetch) *request.Error {
	r, h := x.r, x.h
	*b = body{r: r, kept: true}
	if h.SetBody != nil || !h.PassBody { // it may go elsewhere, as $request_body
		if err := r.Body.Keep(h.keeping); err != nil {
			return err
		}
	}
	switch {
	case h.SetBody != nil:
		*b = bodyOf(r, h.SetBody.Value(r))
		return nil
	case !h.PassBody:
		b.omit = true
		return nil
	case h.RequestBuffering || r.Body.Kept || r.Body.Framing == request.FramingNone || h.plainOld:
		if err := r.Body.Keep(h.keeping); err != nil {
			return err
		}
		b.length = r.Body.Size
		return nil
	}
	if r.Body.KeepArrived() { // it costs nothing, and the body can be sent again
		b.length = r.Body.Size
		return nil
	}
	b.kept, b.copyLimit = false, h.copyLimit
	b.length = r.Body.Length
	if r.Body.Expect { // said now, since later the reply is written beside the reading
		r.Body.Expect = false
		if err := r.Out.Interim(100, nil); err != nil {
			return &request.Error{Source: request.Downstream, Status: statusClientGone, Reason: "client closed connection", Cause: err}
		}
	}
	if r.Body.Framing == request.FramingChunked {
		b.length = -1
	}
	return nil
}

// bodyOf is a body that is not the client's.
func bodyOf(r *request.Request, own []byte) body {
	return body{r: r, own: own, isOwn: true, kept: true, length: int64(len(own))}
}

// none tells that no body follows the head.
func (b *body) none() bool { return b.omit || b.kept && b.length == 0 }

// whole returns the body where all of it lies in memory.
func (b *body) whole() []byte {
	switch {
	case b.isOwn:
		return b.own
	case b.kept && !b.omit && b.r.Body.File == nil:
		return b.r.Body.Memory
	}
	return nil
}

// chunked tells that the length is not known when the head is sent.
func (b *body) chunked() bool { return b.length < 0 }

// intact tells that the body can be sent from its begin.
func (b *body) intact() bool { return b.kept || b.upload == nil }

// start writes the body, but for its first bytes that have gone already, on a
// goroutine of its own, beside the wait for the reply, which may come before
// the body's end.
func (b *body) start(to bodyWriter, gone int) {
	u := &upload{to: to, done: make(chan struct{})}
	b.upload = u
	if !b.kept {
		b.r.Body.Kept = true // nothing is left of it for an error_page or X-Accel-Redirect that leads to another upstream
	}
	go func() {
		defer close(u.done) // afterwards the peer's connection or stream may be another's
		u.err = b.r.Survive(func() error { return b.write(u, gone) })
		if e, ok := errors.AsType[*request.Error](u.err); ok {
			u.giveUp(e)
		}
		if u.err != nil && !u.answered.Load() && !leftUnread(u.err) {
			to.Interrupt()
		}
	}()
}

// leftUnread tells of a peer that takes no more of the body: its reply, or the
// end of its side, is there to be read.
func leftUnread(err error) bool {
	return errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, http2.ErrUnwanted)
}

// running tells whether the body is still being written.
func (u *upload) running() bool {
	select {
	case <-u.done:
		return false
	default:
		return true
	}
}

// send passes a piece on.
func (u *upload) send(p []byte, last bool) error {
	err := u.to.send(p, last)
	if err == nil {
		u.sent.Add(int64(len(p)))
	}
	return err
}

// giveUp ends the sending of a body that does not come whole. The peer may end
// its side at once, so the reason is noted first.
func (u *upload) giveUp(reason *request.Error) {
	u.client.Store(reason)
	u.to.breakOff()
}

func (b *body) write(u *upload, gone int) error {
	if b.kept {
		return b.writeKept(u, gone)
	}
	var copied []byte
	for sent := int64(0); ; {
		p, err := b.r.Body.Next()
		if errors.Is(err, io.EOF) {
			b.copied = copied
			if sent == b.length { // the last piece said so
				return nil
			}
			return u.to.trail(&b.r.Body.Trailers)
		}
		if err != nil {
			return err
		}
		if sent += int64(len(p)); sent <= b.copyLimit {
			copied = append(copied, p...)
		} else {
			copied = nil
		}
		if sent == b.length { // the response may end the upload before it sees EOF
			b.copied = copied
		}
		if err := u.send(p, sent == b.length); err != nil {
			return err
		}
	}
}

func (b *body) writeKept(u *upload, gone int) error {
	if p := b.whole(); p != nil {
		return u.send(p[gone:], true)
	}
	body := &b.r.Body
	rest := body.Size
	piece := make([]byte, 32<<10)
	for at := int64(0); at < rest; {
		n, err := body.File.ReadAt(piece[:min(int64(len(piece)), rest-at)], at)
		if n == 0 {
			return fmt.Errorf("read of the kept request body: %w", err)
		}
		at += int64(n)
		if err := u.send(piece[:n], at == rest); err != nil {
			return err
		}
	}
	return nil
}

// settled tells, once the reply was read, whether the whole body went out, so
// that the connection may serve again.
func (b *body) settled() bool {
	return b.upload == nil || !b.upload.running() && b.upload.err == nil
}

// spoilt returns why the client's body did not come whole, nil where it did so
// far. What the peer does then is no fault of its own.
func (b *body) spoilt() *request.Error {
	if b.upload == nil {
		return nil
	}
	return b.upload.client.Load()
}

// fault returns the error of the upload that has interrupted the wait for the
// reply, and waits until nothing of it runs any more.
func (b *body) fault() error {
	if b.upload == nil {
		return nil
	}
	<-b.upload.done
	return b.upload.err
}

// stop ends an upload that nobody waits for any more.
func (b *body) stop() {
	if b.upload == nil {
		return
	}
	if b.upload.running() {
		b.upload.to.abort()
		reading := !b.kept && b.r.Body.Source != nil
		if reading {
			b.r.Body.Source.Cancel()
		}
		<-b.upload.done
		if reading && b.upload.err != nil { // else the whole body had gone in this moment
			b.r.Reply.Close = true
		}
	}
	b.upload = nil
}

// close ends the body's use by this fetch.
func (b *body) close() {
	if b.copied != nil {
		b.r.Body.Streamed = b.copied
	}
	*b = body{}
}
