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

// requestBody is the request body being sent to the peer.
type requestBody struct {
	r           *request.Request
	override    []byte // from proxy_set_body or a health check
	hasOverride bool
	omit        bool // proxy_pass_request_body off
	replayable  bool // buffered, so it can be sent again
	length      int64

	copyLimit int64  // up to this size an unbuffered body is copied for $request_body; 0: never
	copied    []byte // set by the upload once the body is complete

	upload *upload // runs while the response is awaited; nil if not started
}

// upload is the state of the goroutine that writes a request body to the peer.
type upload struct {
	to              bodyWriter
	sent            atomic.Int64                  // body bytes
	responseStarted atomic.Bool                   // once set, an upload error must not interrupt the response
	clientErr       atomic.Pointer[request.Error] // why the client's body is incomplete; set before the peer is notified
	done            chan struct{}
	err             error // valid once done is closed
}

// bodyWriter writes a request body in the framing of the peer's protocol.
type bodyWriter interface {
	send(p []byte, last bool) error
	// finish ends the body, with trailers if there are any.
	finish(trailers *request.Header) error
	// truncate ends the body so that the peer can tell it is incomplete.
	truncate()
	// Interrupt wakes the fetch that is waiting for the response.
	Interrupt()
	// abort makes a send on another goroutine fail.
	abort()
}

// prepare buffers the body or prepares to stream it.
func (b *requestBody) prepare(x *fetch) *request.Error {
	r, h := x.r, x.h
	*b = requestBody{r: r, replayable: true}
	if h.SetBody != nil || !h.PassBody { // it may still be used as $request_body
		if err := r.Body.Buffer(h.bodyBuffering); err != nil {
			return err
		}
	}
	switch {
	case h.SetBody != nil:
		*b = overrideBody(r, h.SetBody.Value(r))
		return nil
	case !h.PassBody:
		b.omit = true
		return nil
	case h.RequestBuffering || r.Body.Buffered || r.Body.Framing == request.FramingNone || h.isHTTP10:
		if err := r.Body.Buffer(h.bodyBuffering); err != nil {
			return err
		}
		b.length = r.Body.Size
		return nil
	}
	if r.Body.BufferIfComplete() { // already received, so making it replayable is free
		b.length = r.Body.Size
		return nil
	}
	b.replayable, b.copyLimit = false, h.copyLimit
	b.length = r.Body.Length
	if r.Body.ExpectContinue { // send 100 Continue now: later, writing the response runs concurrently with reading
		r.Body.ExpectContinue = false
		if err := r.Out.WriteInterim(100, nil); err != nil {
			return &request.Error{Source: request.Downstream, Status: statusClientGone, Reason: "client closed connection", Cause: err}
		}
	}
	if r.Body.Framing == request.FramingChunked {
		b.length = -1
	}
	return nil
}

// overrideBody returns a body that replaces the client's.
func overrideBody(r *request.Request, data []byte) requestBody {
	return requestBody{r: r, override: data, hasOverride: true, replayable: true, length: int64(len(data))}
}

// isEmpty reports whether no body follows the header.
func (b *requestBody) isEmpty() bool { return b.omit || b.replayable && b.length == 0 }

// inMemory returns the body if all of it is in memory, and nil otherwise.
func (b *requestBody) inMemory() []byte {
	switch {
	case b.hasOverride:
		return b.override
	case b.replayable && !b.omit && b.r.Body.File == nil:
		return b.r.Body.Memory
	}
	return nil
}

// isChunked reports whether the length is unknown when the header is sent.
func (b *requestBody) isChunked() bool { return b.length < 0 }

// canResend reports whether the body can be sent from its start.
func (b *requestBody) canResend() bool { return b.replayable || b.upload == nil }

// startUpload writes the body, except for the first alreadySent bytes, on a new goroutine, because the response may
// arrive before the body ends.
func (b *requestBody) startUpload(to bodyWriter, alreadySent int) {
	u := &upload{to: to, done: make(chan struct{})}
	b.upload = u
	if !b.replayable {
		b.r.Body.Buffered = true // nothing remains for another upstream after error_page or X-Accel-Redirect
	}
	go func() {
		defer close(u.done) // after this, the connection or stream may be reused
		u.err = b.r.RunWithRecover(func() error { return b.write(u, alreadySent) })
		if e, ok := errors.AsType[*request.Error](u.err); ok {
			u.failFromClient(e)
		}
		if u.err != nil && !u.responseStarted.Load() && !peerStoppedReading(u.err) {
			to.Interrupt()
		}
	}()
}

// peerStoppedReading reports whether err means that the peer accepts no more of the body. Its response or EOF is then
// ready to be read.
func peerStoppedReading(err error) bool {
	return errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, http2.ErrRequestAborted)
}

// isRunning reports whether the body is still being written.
func (u *upload) isRunning() bool {
	select {
	case <-u.done:
		return false
	default:
		return true
	}
}

// send writes and counts one chunk.
func (u *upload) send(p []byte, last bool) error {
	err := u.to.send(p, last)
	if err == nil {
		u.sent.Add(int64(len(p)))
	}
	return err
}

// failFromClient aborts the upload of an incomplete client body. It stores the reason first, because the peer may close
// immediately.
func (u *upload) failFromClient(reason *request.Error) {
	u.clientErr.Store(reason)
	u.to.truncate()
}

func (b *requestBody) write(u *upload, alreadySent int) error {
	if b.replayable {
		return b.writeBuffered(u, alreadySent)
	}
	var copied []byte
	for sent := int64(0); ; {
		p, err := b.r.Body.Next()
		if errors.Is(err, io.EOF) {
			b.copied = copied
			if sent == b.length { // the last chunk already ended the body
				return nil
			}
			return u.to.finish(&b.r.Body.Trailers)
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

func (b *requestBody) writeBuffered(u *upload, alreadySent int) error {
	if p := b.inMemory(); p != nil {
		return u.send(p[alreadySent:], true)
	}
	body := &b.r.Body
	rest := body.Size
	chunk := make([]byte, 32<<10)
	for at := int64(0); at < rest; {
		n, err := body.File.ReadAt(chunk[:min(int64(len(chunk)), rest-at)], at)
		if n == 0 {
			return fmt.Errorf("read of the kept request body: %w", err)
		}
		at += int64(n)
		if err := u.send(chunk[:n], at == rest); err != nil {
			return err
		}
	}
	return nil
}

// fullySent reports, after the response was read, whether the whole body was sent, so that the connection can be
// reused.
func (b *requestBody) fullySent() bool {
	return b.upload == nil || !b.upload.isRunning() && b.upload.err == nil
}

// clientError returns why the client's body is incomplete, or nil. After such an error, failures do not count against
// the peer.
func (b *requestBody) clientError() *request.Error {
	if b.upload == nil {
		return nil
	}
	return b.upload.clientErr.Load()
}

// awaitUploadError waits for the upload that interrupted the wait for the response to exit, and returns its error.
func (b *requestBody) awaitUploadError() error {
	if b.upload == nil {
		return nil
	}
	<-b.upload.done
	return b.upload.err
}

// stopUpload aborts an upload that is no longer needed and waits for it to exit.
func (b *requestBody) stopUpload() {
	if b.upload == nil {
		return
	}
	if b.upload.isRunning() {
		b.upload.to.abort()
		reading := !b.replayable && b.r.Body.Source != nil
		if reading {
			b.r.Body.Source.Cancel()
		}
		<-b.upload.done
		if reading && b.upload.err != nil { // otherwise the upload had just completed
			b.r.Response.Close = true
		}
	}
	b.upload = nil
}

// close releases the body at the end of the fetch.
func (b *requestBody) close() {
	if b.copied != nil {
		b.r.Body.Streamed = b.copied
	}
	*b = requestBody{}
}
