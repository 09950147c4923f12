package proxy

import (
	"errors"
	"io"

	"github.com/weir-lb/weir/lb/request"
)

// responseDelivery is the state of sending one response to the client.
type responseDelivery struct {
	h        *Handler
	r        *request.Request
	body     request.ResponseBody
	spool    *spool // buffer for a slow client; nil until needed
	noSplice bool   // do not use splice(2): the client is too slow, or the bytes must pass through user space

	ownsHeaderBuf bool // r.UpstreamHeader.Buf has been copied for this request, so rewritten headers can be appended to it
	bodyRelayed   bool // a relay has taken over the body, and closes it
}

// upstreamOf returns the fetch that body reads from, or nil if the bytes come from elsewhere or must pass through body.
func upstreamOf(body request.ResponseBody) *upstreamFetch {
	switch b := body.(type) {
	case *upstreamFetch:
		return b
	case interface{ Unwrap() request.ResponseBody }:
		return upstreamOf(b.Unwrap())
	}
	return nil
}

// copyBody sends the response body to the client. The body's source, such as the upstream connection, is released
// before the last bytes are written.
func (d *responseDelivery) copyBody() request.Action {
	source := upstreamOf(d.body)
	untilLong := int64(request.LongResponseSize)
	for {
		p, err := d.body.Next()
		if err == io.EOF { // not errors.Is: the error of a truncated body may wrap io.EOF
			return d.finish()
		}
		if untilLong > 0 {
			untilLong -= max(int64(len(p.Bytes)), p.Length)
			if untilLong <= 0 { // the header may have had no length
				narrowConfig(d.r)
			}
		}
		if err == nil {
			err = d.forward(p)
		}
		if err == nil && !d.noSplice && source.canSplice() {
			err = d.splice(source)
		}
		if err != nil {
			return d.abort(err)
		}
	}
}

// splice moves the rest of a long body in the kernel until the client falls behind.
func (d *responseDelivery) splice(source *upstreamFetch) error {
	rest, keptUp, err := source.splice(d.r.Out)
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
func (d *responseDelivery) finish() request.Action {
	r := d.r
	if err := d.closeSpool(false); err != nil {
		return d.abortOnClientGone()
	}
	var trailers *request.Header
	if d.h.PassTrailers && len(r.UpstreamTrailers.Fields) > 0 {
		trailers = &r.UpstreamTrailers
	}
	if err := r.Out.End(trailers); err != nil {
		return d.abortOnClientGone()
	}
	return request.Done
}

// abort ends an incomplete response, so that a client that is still connected can detect the truncation.
func (d *responseDelivery) abort(err error) request.Action {
	if e, ok := errors.AsType[*request.Error](err); !ok || e.Source != request.Upstream {
		return d.abortOnClientGone()
	}
	_ = d.closeSpool(false)
	_ = d.r.Out.Flush() // best effort; the response is aborted anyway
	d.r.Response.Aborted = true
	return request.Done
}

// abortOnClientGone ends a response whose client has disconnected.
func (d *responseDelivery) abortOnClientGone() request.Action {
	_ = d.closeSpool(true) // no client is left to receive the data
	d.r.Response.Aborted = true
	return request.Done
}

func (d *responseDelivery) close() {
	_ = d.closeSpool(true) // the spool is still open only after a panic
	if !d.bodyRelayed {
		d.body.Close()
	}
}
