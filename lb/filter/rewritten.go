package filter

import (
	"bytes"
	"os"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/wire"
)

// rewriter turns the body of one reply into another. Each method appends what may
// leave now to dst. One that is also a request.Lent is given back at the request's
// end, whether the body came to its end or not.
type rewriter interface {
	write(dst, p []byte) ([]byte, error) // p is the next piece; what needs more of the body to decide is kept inside
	flush(dst []byte) ([]byte, error)    // the client shall have all that can be said now (unbuffered replies)
	end(dst []byte) ([]byte, error)      // the body is complete
}

// rewrite returns an Out that sends the body through by.
func rewrite(r *request.Request, next request.Out, by rewriter) *rewrittenOut {
	o := rewrittenOuts.Get().(*rewrittenOut)
	o.Out, o.r, o.by, o.chunk = next, r, by, rewrittenPiece
	kind, _ := cutCharset(contentType(&r.Reply))
	o.events = request.EqualFold(kind, []byte("text/event-stream"))
	r.Lend(o)
	return o
}

// rewriteHead changes the head of a reply whose body becomes another one: its length is
// not known, no parts of it are offered, and a strong entity tag becomes weak.
func rewriteHead(r *request.Request) {
	unmeasure(r)
	weakenETag(r)
}

// rewriteDated is rewriteHead for bodies that may become another one each time: unless
// they are said to keep their date, clients cannot ask whether they have changed.
func rewriteDated(r *request.Request, keep bool) {
	if keep {
		rewriteHead(r)
		return
	}
	unmeasure(r)
	r.Reply.Set(request.FieldLastModified, nil)
	r.Reply.Set(request.FieldETag, nil)
}

// unmeasure takes the length of a reply back, and the offer of parts.
func unmeasure(r *request.Request) {
	p := &r.Reply
	p.Length, p.Ranges = -1, false
	if p.Head != nil {
		p.Head.SkipAll(request.FieldContentLength)
		p.Head.SkipAll(request.FieldAcceptRanges)
	}
}

// weakenETag makes a strong entity tag weak, and drops what is none.
func weakenETag(r *request.Request) {
	p := &r.Reply
	tag, own := p.ETag, true
	if p.Head.Kept(request.FieldETag) {
		tag, _ = p.Head.Get(request.FieldETag)
		own = false
	}
	switch {
	case tag == nil || bytes.HasPrefix(tag, []byte("W/")):
		return
	case len(tag) == 0 || tag[0] != '"':
		tag = nil
	default:
		tag = r.Arena().Keep(append(append(r.Arena().Take(), "W/"...), tag...))
	}
	if own {
		p.ETag = tag
		return
	}
	p.Set(request.FieldETag, tag)
}

const (
	// rewrittenPiece is how much of a body a rewriter gets at a time, so that what
	// it makes of it is bounded however much longer it becomes.
	rewrittenPiece = 1 << 10
	// rewrittenSent is how much is held back, to leave in one piece.
	rewrittenSent = 4 << 10
	// rewrittenKept is how large a buffer may be that the next request gets.
	rewrittenKept = 64 << 10
)

var rewrittenOuts = sync.Pool{New: func() any { return new(rewrittenOut) }}

// rewrittenOut is an Out whose body passes a rewriter.
type rewrittenOut struct {
	request.Out
	r     *request.Request
	by    rewriter
	chunk int    // how much of the body it gets at a time
	made  []byte // what the rewriter made and next has not got
	left  []byte // what came by Offer while the client was behind
	fresh bool   // the rewriter may hold something that the client lacks

	events bool // the client shall have each as it comes
}

// GiveBack implements request.Lent.
func (o *rewrittenOut) GiveBack() {
	if by, ok := o.by.(request.Lent); ok {
		by.GiveBack()
	}
	made, left := o.made[:0], o.left[:0]
	if cap(made) > rewrittenKept {
		made = nil
	}
	if cap(left) > rewrittenKept {
		left = nil
	}
	*o = rewrittenOut{made: made, left: left}
	rewrittenOuts.Put(o)
}

// rewrite has the rewriter take a first piece of p, and returns the rest.
func (o *rewrittenOut) rewrite(p []byte) (rest []byte, err error) {
	n := min(len(p), o.chunk)
	o.fresh = true
	o.made, err = o.by.write(o.made, p[:n])
	return p[n:], err
}

// Write implements request.Out.
func (o *rewrittenOut) Write(p []byte) error {
	if err := o.catchUp(); err != nil {
		return err
	}
	return o.write(p)
}

func (o *rewrittenOut) write(p []byte) (err error) {
	for len(p) > 0 {
		if p, err = o.rewrite(p); err != nil {
			return err
		}
		if len(o.made) >= rewrittenSent {
			if err = o.send(); err != nil {
				return err
			}
		}
	}
	return nil
}

// handOn sends what a rewriter has made, before it writes to next itself.
func handOn(next request.Out, made []byte) ([]byte, error) {
	if len(made) == 0 {
		return made, nil
	}
	return made[:0], next.Write(made)
}

// send hands on what was made.
func (o *rewrittenOut) send() error {
	if len(o.made) == 0 {
		return nil
	}
	err := o.Out.Write(o.made)
	o.made = o.made[:0]
	return err
}

// catchUp writes what Offer has left.
func (o *rewrittenOut) catchUp() error {
	if len(o.left) == 0 {
		return nil
	}
	left := o.left
	o.left = left[:0]
	return o.write(left)
}

// Offer implements request.Out. Once the client is behind, the rest of p is kept as
// it came, which may be much less than what becomes of it.
func (o *rewrittenOut) Offer(p []byte) (behind bool, err error) {
	if len(o.left) > 0 {
		o.left = append(o.left, p...)
		return true, nil
	}
	for len(p) > 0 && !behind {
		if p, err = o.rewrite(p); err != nil {
			return false, err
		}
		if len(o.made) >= rewrittenSent {
			if behind, err = o.offer(); err != nil {
				return false, err
			}
		}
	}
	o.left = append(o.left, p...)
	return behind, nil
}

// offer is send without waiting.
func (o *rewrittenOut) offer() (behind bool, err error) {
	if len(o.made) == 0 {
		return false, nil
	}
	behind, err = o.Out.Offer(o.made)
	o.made = o.made[:0]
	return behind, err
}

// SendFile implements request.Out.
func (o *rewrittenOut) SendFile(f *os.File, offset, n int64) error {
	buf := fileBuffers.Get().(*[16 << 10]byte)
	defer fileBuffers.Put(buf)
	return request.CopyFile(o, f, offset, n, buf[:])
}

var fileBuffers = sync.Pool{New: func() any { return new([16 << 10]byte) }}

// Splice implements request.Out: the body must be seen.
func (o *rewrittenOut) Splice(*wire.Socket, int64, time.Duration) (done wire.Splicing) { return done }

// sayAll has the rewriter make something of all that has come, where the client waits
// for it: unbuffered replies and events. Others would grow by it for nothing.
func (o *rewrittenOut) sayAll() (err error) {
	if o.fresh && (o.events || o.r.Reply.Hurry) {
		o.fresh = false
		o.made, err = o.by.flush(o.made)
	}
	return err
}

// Flush implements request.Out.
func (o *rewrittenOut) Flush() error {
	if err := o.catchUp(); err != nil {
		return err
	}
	if err := o.sayAll(); err != nil {
		return err
	}
	if err := o.send(); err != nil {
		return err
	}
	return o.Out.Flush()
}

// Push implements request.Out.
func (o *rewrittenOut) Push() (rest bool, err error) {
	if rest, err = o.Out.Push(); rest || err != nil {
		return rest, err
	}
	left := o.left
	o.left = nil // Offer may leave a part of it again
	if rest, err = o.Offer(left); rest || err != nil {
		return rest, err
	}
	if err = o.sayAll(); err != nil {
		return false, err
	}
	if rest, err = o.offer(); rest || err != nil {
		return rest, err
	}
	return o.Out.Push()
}

// End implements request.Out.
func (o *rewrittenOut) End(trailers *request.Head) error {
	if err := o.catchUp(); err != nil {
		return err
	}
	var err error
	if o.made, err = o.by.end(o.made); err != nil {
		return err
	}
	if err = o.send(); err != nil {
		return err
	}
	return o.Out.End(trailers)
}
