package otel

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// Field numbers from opentelemetry/proto, named after their message and field.
const (
	fieldRequestResourceSpans                                             = 1
	fieldResponsePartialSuccess                                           = 1
	fieldPartialSuccessRejected, fieldPartialSuccessMessage               = 1, 2
	fieldResourceSpansResource, fieldResourceSpansScopeSpans              = 1, 2
	fieldResourceAttributes                                               = 1
	fieldScopeSpansScope, fieldScopeSpansSpans                            = 1, 2
	fieldScopeName, fieldScopeVersion                                     = 1, 2
	fieldSpanTraceID, fieldSpanID, fieldSpanTraceState, fieldSpanParentID = 1, 2, 3, 4
	fieldSpanName, fieldSpanKind, fieldSpanStartTime, fieldSpanEndTime    = 5, 6, 7, 8
	fieldSpanAttributes, fieldSpanStatus                                  = 9, 15
	fieldStatusMessage, fieldStatusCode                                   = 2, 3
	fieldKeyValueKey, fieldKeyValueValue                                  = 1, 2
	fieldAnyValueString, fieldAnyValueInt, fieldAnyValueArray             = 1, 3, 5
	fieldArrayValues                                                      = 1
)

// Values of SpanKind and StatusCode.
const spanKindServer, spanKindClient, statusCodeError = 2, 3, 2

// maxStringLen is the length at which strings are cut, so that clients cannot inflate batches.
const maxStringLen = 4 << 10

type stringOrBytes interface{ string | []byte }

// appendTag is protowire.AppendTag for the field numbers up to 15, which take one byte.
func appendTag(b []byte, field byte, typ protowire.Type) []byte { return append(b, field<<3|byte(typ)) }

func appendVarint(b []byte, field byte, v uint64) []byte {
	return protowire.AppendVarint(appendTag(b, field, protowire.VarintType), v)
}

func appendBytes[T stringOrBytes](b []byte, field byte, v T) []byte {
	b, start := beginField(b, field)
	return endField(append(b, v...), start)
}

// appendString is like appendBytes, but limits the length and replaces invalid UTF-8, for which a collector would reject
// the whole batch.
func appendString[T stringOrBytes](b []byte, field byte, v T) []byte {
	b, start := beginField(b, field)
	b = append(b, v[:min(len(v), maxStringLen)]...)
	if !utf8.Valid(b[start:]) {
		b = append(b[:start], bytes.ToValidUTF8(b[start:], []byte("\uFFFD"))...)
	}
	return endField(b, start)
}

// beginField starts a length-delimited field and returns the offset of its content, which must be passed to endField.
func beginField(b []byte, field byte) ([]byte, int) {
	return append(b, field<<3|byte(protowire.BytesType), 0), len(b) + 2
}

// endField writes the length of the field whose content is b[start:].
func endField(b []byte, start int) []byte {
	if n := len(b) - start; n < 0x80 {
		b[start-1] = byte(n)
		return b
	}
	return endFieldWithMultiByteLen(b, start)
}

func endFieldWithMultiByteLen(b []byte, start int) []byte {
	var length [10]byte
	return slices.Replace(b, start-1, start, protowire.AppendVarint(length[:0], uint64(len(b)-start))...)
}

// appendStringAttr appends a KeyValue with a string, or with an array of one string. key must be valid UTF-8.
func appendStringAttr[T stringOrBytes](b []byte, field byte, key string, v T, isArray bool) []byte {
	b, pair := beginField(b, field)
	b, value := beginField(appendBytes(b, fieldKeyValueKey, key), fieldKeyValueValue)
	if isArray {
		b = appendBytes(b, fieldAnyValueArray, appendBytes(nil, fieldArrayValues, appendString(nil, fieldAnyValueString, v)))
	} else {
		b = appendString(b, fieldAnyValueString, v)
	}
	return endField(endField(b, value), pair)
}

// spanBuilder is a Span message under construction.
type spanBuilder struct {
	encoded     []byte
	customAttrs []variable.NamedTemplate // attributes set by otel_span_attr
}

var spanPool = sync.Pool{New: func() any { return new(spanBuilder) }}

// newSpan starts the protobuf encoding of a span that began at r.Start plus offset and ends now.
func newSpan(r *request.Request, kind uint64, id, parent [8]byte, offset time.Duration) *spanBuilder {
	s := spanPool.Get().(*spanBuilder)
	b := appendBytes(s.encoded[:0], fieldSpanTraceID, r.Trace.TraceID[:])
	b = appendBytes(b, fieldSpanID, id[:])
	if parent != [8]byte{} {
		b = appendBytes(b, fieldSpanParentID, parent[:])
	}
	if hasParent(&r.Trace) {
		if state := joinTracestate(r); len(state) > 0 {
			b = appendString(b, fieldSpanTraceState, state)
		}
	}
	b = appendVarint(b, fieldSpanKind, kind)
	start := r.Start.UnixNano()
	b = protowire.AppendFixed64(appendTag(b, fieldSpanStartTime, protowire.Fixed64Type), uint64(start+int64(offset)))
	s.encoded = protowire.AppendFixed64(appendTag(b, fieldSpanEndTime, protowire.Fixed64Type), uint64(start+int64(time.Since(r.Start))))
	return s
}

func setSpanName[T stringOrBytes](s *spanBuilder, name T) {
	s.encoded = appendString(s.encoded, fieldSpanName, name)
}

// addStringAttr adds a built-in span attribute, unless v is empty or otel_span_attr overrides it.
func addStringAttr[T stringOrBytes](s *spanBuilder, key string, v T) {
	if len(v) > 0 && !s.hasCustomAttr(key) {
		s.encoded = appendStringAttr(s.encoded, fieldSpanAttributes, key, v, false)
	}
}

// addIntAttr adds a built-in span attribute, unless otel_span_attr overrides it.
func (s *spanBuilder) addIntAttr(key string, v int64) {
	if s.hasCustomAttr(key) {
		return
	}
	b, pair := beginField(s.encoded, fieldSpanAttributes)
	b, value := beginField(appendBytes(b, fieldKeyValueKey, key), fieldKeyValueValue)
	s.encoded = endField(endField(appendVarint(b, fieldAnyValueInt, uint64(v)), value), pair)
}

func (s *spanBuilder) setError(message string) {
	b, status := beginField(s.encoded, fieldSpanStatus)
	s.encoded = endField(appendVarint(appendString(b, fieldStatusMessage, message), fieldStatusCode, statusCodeError), status)
}

// exportEnvelope holds the encoded fields that every export request repeats.
type exportEnvelope struct{ encodedResource, encodedScope []byte }

func newEnvelope(conf *config.OTel, o *Options) exportEnvelope {
	values := map[string]string{
		"service.name":        "unknown_service:nginx", // nginx's default, so that existing trace queries keep working
		"service.instance.id": cmp.Or(o.Node, o.Hostname),
		"host.name":           o.Hostname,
	}
	for _, a := range conf.ResourceAttrs {
		values[a.Name] = a.Value.Value
	}
	if conf.ServiceName != "" {
		values["service.name"] = conf.ServiceName
	}
	var attrs []byte
	for _, key := range slices.Sorted(maps.Keys(values)) {
		attrs = appendStringAttr(attrs, fieldResourceAttributes, key, values[key], false)
	}
	scope := appendString(appendString(nil, fieldScopeName, "weir"), fieldScopeVersion, o.Version)
	return exportEnvelope{
		encodedResource: appendBytes(nil, fieldResourceSpansResource, attrs),
		encodedScope:    appendBytes(nil, fieldScopeSpansScope, scope),
	}
}

// appendHeader appends the part of an ExportTraceServiceRequest that precedes n bytes of spans.
func (e *exportEnvelope) appendHeader(b []byte, n int) []byte {
	scopeSpans := len(e.encodedScope) + n
	b = appendTag(b, fieldRequestResourceSpans, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(len(e.encodedResource)+1+protowire.SizeBytes(scopeSpans)))
	b = appendTag(append(b, e.encodedResource...), fieldResourceSpansScopeSpans, protowire.BytesType)
	return append(protowire.AppendVarint(b, uint64(scopeSpans)), e.encodedScope...)
}

// fieldValues yields the encoded values of a field of a message. It stops at malformed input.
func fieldValues(message []byte, field protowire.Number) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for len(message) > 0 {
			num, _, n := protowire.ConsumeField(message)
			if n < 0 {
				return
			}
			_, _, tag := protowire.ConsumeTag(message)
			if num == field && !yield(message[tag:n]) {
				return
			}
			message = message[n:]
		}
	}
}

// findField returns the first encoded value of a field of a message, or nil.
func findField(message []byte, field protowire.Number) []byte {
	for value := range fieldValues(message, field) {
		return value
	}
	return nil
}

// parseResponse returns how many spans an ExportTraceServiceResponse rejects, and why.
func parseResponse(message []byte) (rejected uint64, reason string) {
	partial, _ := protowire.ConsumeBytes(findField(message, fieldResponsePartialSuccess))
	rejected, _ = protowire.ConsumeVarint(findField(partial, fieldPartialSuccessRejected))
	reason, _ = protowire.ConsumeString(findField(partial, fieldPartialSuccessMessage))
	return rejected, reason
}
