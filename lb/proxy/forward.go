package proxy

import (
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// forward sends a body chunk to the client. If the client falls behind and buffering is enabled, it starts a spool.
func (d *delivery) forward(chunk request.Chunk) error {
	r, p := d.r, chunk.Bytes
	switch {
	case chunk.File != nil || chunk.Stable:
		if err := d.closeSpool(false); err != nil {
			return err
		}
		if chunk.Stable {
			return r.Out.Write(p)
		}
		return r.Out.SendFile(chunk.File, chunk.Offset, chunk.Length)
	case d.spool != nil:
		return d.spool.write(p)
	case r.Response.Unbuffered || r.Response.NoBody || r.Response.SyncWrites:
		return r.Out.Write(p)
	case r.RateLimit > 0 && r.Parent == nil && r.Response.BodySent+int64(len(p)) > r.RateAfter:
		d.startSpool()
		return d.spool.write(p)
	}
	return d.offer(p)
}

// http2OfferSize is the amount of data for one HTTP/2 frame, or a few.
const http2OfferSize = 16 << 10

// offer forwards p without blocking to a client that has kept up so far. Each of the many HTTP/2 streams must buffer
// what it is offered, so it gets one frame's worth at a time and the spool takes the rest.
func (d *delivery) offer(p []byte) error {
	for {
		n := len(p)
		if d.r.Version == request.HTTP20 {
			n = min(n, http2OfferSize)
		}
		behind, err := d.r.Out.TryWrite(p[:n])
		p = p[n:]
		switch {
		case err != nil:
			return err
		case len(p) == 0 && (!behind || d.body.Remaining() == 0): // nothing is left to spool
			return nil
		case behind:
			d.startSpool()
			return d.spool.write(p)
		}
	}
}

// startSpool starts buffering the body for the client.
func (d *delivery) startSpool() {
	h, r, body := d.h, d.r, d.body
	s := &spool{out: r.Out, dir: h.tempDir, maxMemory: h.bufferMemory, maxDisk: h.maxTempFile}
	s.onFileOpen = func() {
		body.SetLogContext()
		r.LogError(errorlog.Warn, "an upstream response is buffered to a temporary file in "+h.tempDir+" while reading upstream")
	}
	s.onFileError = func(call string, err error) {
		body.SetLogContext()
		r.LogError(errorlog.Crit, call+" \""+h.tempDir+"\" failed ("+errno.Text(err)+") while reading upstream")
	}
	d.spool, d.noSplice, r.Response.Spooled = s, true, true
	s.start(r)
}

// closeSpool waits until the spool is drained or, with discard, drops its contents.
func (d *delivery) closeSpool(discard bool) error {
	if d.spool == nil {
		return nil
	}
	err := d.spool.close(discard)
	d.spool, d.r.Response.Spooled = nil, false
	return err
}
