package otel

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// The headers of W3C Trace Context.
const traceparent, tracestate = "traceparent", "tracestate"

// Offsets in a traceparent value, "00-TRACEID-SPANID-FLAGS".
const traceIDOffset, spanIDOffset, flagsOffset, traceparentLen = 3, 36, 53, 55

// The trace flags. Any others are reserved, and must be sent as zero.
const flagSampled, flagRandom = 1, 2

// parseTraceparent returns the trace ID and the parent span ID in a traceparent value. Versions after 00 may have more
// fields.
func parseTraceparent(v []byte) (c request.TraceContext, ok bool) {
	if len(v) < traceparentLen {
		return c, false
	}
	for i, b := range v[:traceparentLen] {
		if i == traceIDOffset-1 || i == spanIDOffset-1 || i == flagsOffset-1 {
			ok = b == '-'
		} else {
			ok = ('0' <= b && b <= '9') || ('a' <= b && b <= 'f')
		}
		if !ok {
			return c, false
		}
	}
	if string(v[:2]) == "ff" || (len(v) > traceparentLen && (string(v[:2]) == "00" || v[traceparentLen] != '-')) {
		return c, false
	}
	var flags [1]byte
	_, _ = hex.Decode(c.TraceID[:], v[traceIDOffset:spanIDOffset-1]) // cannot fail: the hex digits were validated above
	_, _ = hex.Decode(c.ParentID[:], v[spanIDOffset:flagsOffset-1])
	_, _ = hex.Decode(flags[:], v[flagsOffset:traceparentLen])
	c.ParentSampled = flags[0]&flagSampled != 0
	c.IsTraceIDRandom = flags[0]&flagRandom != 0
	return c, c.TraceID != [16]byte{} && hasParent(&c)
}

func hasParent(c *request.TraceContext) bool { return c.ParentID != [8]byte{} }

// isHeader reports whether f has the given name, which must be a header without a predefined ID.
func isHeader(h *request.Header, f *request.HeaderField, name string) bool {
	return f.ID == request.HeaderOther && f.Name.Len() == len(name) && request.EqualFold(h.Name(f), name)
}

// findTraceparent returns the header's value, or nil if it is missing or repeated.
func findTraceparent(h *request.Header) (value []byte) {
	for i := range h.Fields {
		if f := &h.Fields[i]; isHeader(h, f, traceparent) {
			if value != nil {
				return nil
			}
			value = h.Value(f)
		}
	}
	return value
}

// joinTracestate returns the request's tracestate, which may be split over several header lines.
func joinTracestate(r *request.Request) []byte {
	h := &r.Header
	state := r.Arena().Scratch()
	for i := range h.Fields {
		f := &h.Fields[i]
		if !isHeader(h, f, tracestate) || f.Value.Len() == 0 {
			continue
		}
		if len(state) > 0 {
			state = append(state, ',')
		}
		state = append(state, h.Value(f)...)
	}
	return r.Arena().CommitScratch(state)
}

// putHex is hex.Encode for IDs, whose length is a multiple of 4. It converts 4 bytes at a time, because every request
// encodes its IDs, sampled or not. With one request in ten sampled, that saves 5% of the CPU instructions spent on
// tracing.
func putHex(dst, id []byte) {
	const swarOnes = 0x0101010101010101
	for ; len(id) >= 4; dst, id = dst[8:], id[4:] {
		v := uint64(binary.BigEndian.Uint32(id))
		v = (v | v<<16) & 0x0000ffff0000ffff
		v = (v | v<<8) & 0x00ff00ff00ff00ff
		v = (v | v<<4) & (0x0f * swarOnes) // spread the hex digits so that each byte of v holds one
		letters := (v + 6*swarOnes) >> 4 & swarOnes
		binary.BigEndian.PutUint64(dst, v+'0'*swarOnes+letters*('a'-'0'-10))
	}
}

func appendHex(dst, id []byte) []byte {
	n := len(dst)
	dst = slices.Grow(dst, 2*len(id))[:n+2*len(id)]
	putHex(dst[n:], id)
	return dst
}

// newID returns a random ID that is not zero.
func newID() (id [8]byte) {
	binary.BigEndian.PutUint64(id[:], max(rand.Uint64(), 1))
	return id
}

// traceContextOf returns the trace context of a client request. The first call assigns its IDs.
func traceContextOf(r *request.Request) *request.TraceContext {
	if !r.Trace.HasIDs {
		assignIDs(r, locationSettingsOf(r))
	}
	return &r.Trace
}

func assignIDs(r *request.Request, l *LocationSettings) {
	c := &r.Trace
	c.SpanID = newID()
	c.HasIDs = true
	if l.propagation&config.TraceExtract != 0 && extractParent(r) {
		return
	}
	*(*[8]byte)(c.TraceID[:8]) = newID()
	*(*[8]byte)(c.TraceID[8:]) = newID()
}

// extractParent continues the client's trace, and reports whether it sent a valid traceparent.
func extractParent(r *request.Request) bool {
	parent, ok := parseTraceparent(findTraceparent(&r.Header))
	if ok {
		c := &r.Trace
		c.TraceID = parent.TraceID
		c.ParentID = parent.ParentID
		c.ParentSampled = parent.ParentSampled
		c.IsTraceIDRandom = parent.IsTraceIDRandom
	}
	return ok
}

// injectTraceparent replaces the request's traceparent header, as nginx does, so that every upstream protocol forwards it and
// proxy_set_header can override it. A tracestate that belongs to another trace is removed.
func injectTraceparent(r *request.Request, sampled bool) {
	c := traceContextOf(r)
	h := &r.Header
	isStale := func(f *request.HeaderField) bool {
		return isHeader(h, f, traceparent) || (!hasParent(c) && isHeader(h, f, tracestate))
	}
	for i := range h.Fields {
		if isStale(&h.Fields[i]) {
			h.DeleteFunc(isStale)
			break
		}
	}
	at := len(h.Fields)
	http1.InsertValidRequestHeader(r, at, traceparent, blankTraceparent)
	c.InjectedTraceparent = h.Fields[at].Value
	value := h.Bytes(c.InjectedTraceparent)
	putHex(value[traceIDOffset:], c.TraceID[:])
	putHex(value[spanIDOffset:], c.SpanID[:])
	if sampled {
		value[flagsOffset+1] += flagSampled
	}
	if c.IsTraceIDRandom {
		value[flagsOffset+1] += flagRandom
	}
}

var blankTraceparent = []byte("00-00000000000000000000000000000000-0000000000000000-00")

// AddVariables registers the $otel_… variables. A configuration may define its own variables with these names.
func AddVariables(t *variable.Table) {
	add := func(name string, appendValue func(dst []byte, c *request.TraceContext) []byte) {
		v, _ := t.AddAssignable(name) // fails only if the name is already in use
		assigned := v.Get
		v.Get = func(s variable.Source) ([]byte, bool) {
			if value, found := assigned(s); found {
				return value, true
			}
			c := traceContextOf(s.(*request.Request).Main())
			value := s.Arena().CommitScratch(appendValue(s.Arena().Scratch(), c))
			return value, len(value) > 0
		}
	}
	add("otel_trace_id", func(dst []byte, c *request.TraceContext) []byte { return appendHex(dst, c.TraceID[:]) })
	add("otel_span_id", func(dst []byte, c *request.TraceContext) []byte { return appendHex(dst, c.SpanID[:]) })
	add("otel_parent_id", func(dst []byte, c *request.TraceContext) []byte {
		if !hasParent(c) {
			return dst
		}
		return appendHex(dst, c.ParentID[:])
	})
	add("otel_parent_sampled", func(dst []byte, c *request.TraceContext) []byte {
		if c.ParentSampled {
			return append(dst, '1')
		}
		return append(dst, '0')
	})
}
