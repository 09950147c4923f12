package proxy

import (
	"errors"
	"io"

	"github.com/weir-lb/weir/lb/request"
)

// delivery is the state of sending one response to the client.
type delivery struct {
	h        *Handler
	r        *request.Request
	body     request.ResponseBody
	spool    *spool // buffer for a slow client; nil until needed
	noSplice bool   // the client is too slow, or the bytes must pass through user space

	ownsHead bool // r.Upstream.Buf is a private copy, to which rewritten headers can be appended
}

// splicer is a body whose remainder the kernel can move to the client; see fetch.splice.
type splicer interface {
	splice(out request.ResponseWriter) (rest []byte, keptUp bool, err error)
}

// copyBody sends the body to the client. The source is released before the last bytes are written.
func (d *delivery) copyBody() request.Action {
	in, _ := d.body.(splicer)
	for {
		p, err := d.body.Next()
		if err == io.EOF { // not errors.Is: the error of a truncated body may wrap io.EOF
			return d.finish()
		}
		if err == nil {
			err = d.forward(p)
		}
		if err == nil && in != nil && !d.noSplice {
			err = d.splice(in)
		}
		if err != nil {
			return d.abort(err)
		}
	}
}

// splice moves the rest of a long body in the kernel until the client falls behind.
func (d *delivery) splice(in splicer) error {
	rest, keptUp, err := in.splice(d.r.Out)
	if err != nil {
		return err
	}
	d.noSplice = !keptUp
	if len(rest) > 0 {
		return d.forward(request.Chunk{Bytes: rest})
	}
	return nil
}

// finish completes a response whose whole body was forwarded.
func (d *delivery) finish() request.Action {
	r := d.r
	if err := d.closeSpool(false); err != nil {
		return d.clientGone()
	}
	var trailers *request.Header
	if d.h.PassTrailers && len(r.Trailers.Fields) > 0 {
		trailers = &r.Trailers
	}
	if err := r.Out.End(trailers); err != nil {
		return d.clientGone()
	}
	return request.Done
}

// abort ends an incomplete response. Either the client is gone, or it must be able to tell that the body was truncated.
func (d *delivery) abort(err error) request.Action {
	if e, ok := errors.AsType[*request.Error](err); !ok || e.Source != request.Upstream {
		return d.clientGone()
	}
	_ = d.closeSpool(false)
	_ = d.r.Out.Flush() // best effort; the response is aborted anyway
	d.r.Response.Aborted = true
	return request.Done
}

// clientGone ends a response whose client has disconnected.
func (d *delivery) clientGone() request.Action {
	_ = d.closeSpool(true) // no client is left to receive the data
	d.r.Response.Aborted = true
	return request.Done
}

// close releases the body.
func (d *delivery) close() {
	_ = d.closeSpool(true) // the spool is still open only after a panic
	d.body.Close()
}
