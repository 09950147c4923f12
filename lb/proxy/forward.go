package proxy

import (
	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// forward sends a piece of the body to the client. If it does not keep up, and
// the reply is not to be passed on as it comes, a spool goes between.
func (d *delivery) forward(piece request.Piece) error {
	r, p := d.r, piece.Bytes
	switch {
	case piece.File != nil || piece.Held:
		if err := d.endSpool(false); err != nil {
			return err
		}
		if piece.Held {
			return r.Out.Write(p)
		}
		return r.Out.SendFile(piece.File, piece.Offset, piece.Length)
	case d.spool != nil:
		return d.spool.put(p)
	case r.Reply.Hurry || r.Reply.NoBody || r.Reply.Serial:
		return r.Out.Write(p)
	case r.RateLimit > 0 && r.Parent == nil && r.Reply.BodySent+int64(len(p)) > r.RateAfter:
		d.startSpool()
		return d.spool.put(p)
	}
	return d.offer(p)
}

// framed is how much of a reply goes into a frame of HTTP/2, or a few.
const framed = 16 << 10

// offer is forward to a client that has kept up so far. A stream of HTTP/2 must keep what it is offered, and there are many: it
// gets as much as fits into a frame at a time, and the spool the rest.
func (d *delivery) offer(p []byte) error {
	for {
		n := len(p)
		if d.r.Version == request.HTTP20 {
			n = min(n, framed)
		}
		behind, err := d.r.Out.Offer(p[:n])
		p = p[n:]
		switch {
		case err != nil:
			return err
		case len(p) == 0 && (!behind || d.body.Left() == 0): // nothing is left that a spool would have to take
			return nil
		case behind:
			d.startSpool()
			return d.spool.put(p)
		}
	}
}

// startSpool puts a spool between body and client.
func (d *delivery) startSpool() {
	h, r, body := d.h, d.r, d.body
	s := &spool{out: r.Out, dir: h.tempDir, memory: h.bufferMemory, disk: h.maxTempFile}
	s.opened = func() {
		body.Describe()
		r.LogError(errorlog.Warn, "an upstream response is buffered to a temporary file in "+h.tempDir+" while reading upstream")
	}
	s.failure = func(call string, err error) {
		body.Describe()
		r.LogError(errorlog.Crit, call+" \""+h.tempDir+"\" failed ("+errno.Text(err)+") while reading upstream")
	}
	d.spool, d.copies, r.Reply.Spooled = s, true, true
	s.run(r)
}

// endSpool waits until the client has all that the spool holds, or gives it
// up.
func (d *delivery) endSpool(giveUp bool) error {
	if d.spool == nil {
		return nil
	}
	err := d.spool.close(giveUp)
	d.spool, d.r.Reply.Spooled = nil, false
	return err
}
