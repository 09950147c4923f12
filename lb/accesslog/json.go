package accesslog

import (
	"bytes"
	"strconv"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/internal/jsonescape"
	"github.com/weir-lb/weir/lb/variable"
)

// jsonFormat is the built-in format weir_json. Members without a value are omitted, so that each has only one type.
type jsonFormat []jsonMember

type jsonMember struct {
	textBeforeValue string // the text before the value: `,"name":`
	get             variable.Getter
	appendValue     func(dst, value []byte) []byte // if it appends nothing, the member is omitted
}

// compileJSON compiles the built-in log format weir_json, omitting the members whose variables t does not define.
func compileJSON(t variable.Namespace, traceIDs bool) (f jsonFormat) {
	add := func(name, source string, appendValue func(dst, value []byte) []byte) {
		if v, err := t.Lookup(source); err == nil {
			f = append(f, jsonMember{`,"` + name + `":`, v.Get, appendValue})
		}
	}
	addVars := func(appendValue func(dst, value []byte) []byte, names ...string) {
		for _, name := range names {
			add(name, name, appendValue)
		}
	}
	addVars(appendString, "remote_addr")
	if _, err := t.Lookup("request_uri"); err == nil {
		addVars(appendString, "remote_user", "request_id", "scheme", "host", "request_method", "request_uri", "server_protocol")
		addVars(appendNumber, "status", "request_length", "bytes_sent", "body_bytes_sent", "request_time")
		addVars(appendString, "http_referer", "http_user_agent", "upstream_cache_status")
	} else {
		addVars(appendString, "protocol", "server_addr")
		addVars(appendNumber, "server_port", "status", "bytes_received", "bytes_sent", "session_time")
	}
	add("upstream_attempts", "upstream_addr", appendAttemptCount)
	addVars(func(dst, list []byte) []byte { return appendString(dst, lastUpstreamAttemptValue(list)) }, "upstream_addr")
	addVars(func(dst, list []byte) []byte { return appendNumber(dst, lastUpstreamAttemptValue(list)) },
		"upstream_status", "upstream_connect_time", "upstream_header_time", "upstream_response_time")
	if traceIDs {
		add("trace_id", "otel_trace_id", appendString)
		add("span_id", "otel_span_id", appendString)
	}
	return f
}

// Append implements formatter.
func (f jsonFormat) Append(dst []byte, s variable.Source) []byte {
	dst = append(dst, `{"time":"`...)
	dst = append(time.Now().AppendFormat(dst, errorlog.JSONTimeLayout), '"')
	for i := range f {
		m := &f[i]
		start := len(dst)
		if value, _ := m.get(s); len(value) > 0 {
			dst = m.appendValue(append(dst, m.textBeforeValue...), value)
			if len(dst) == start+len(m.textBeforeValue) {
				dst = dst[:start]
			}
		}
	}
	return append(dst, "}\n"...)
}

func appendString(dst, value []byte) []byte {
	return append(jsonescape.Append(append(dst, '"'), value), '"')
}

// appendNumber appends a non-negative decimal number without the leading zeros that $status may have. It appends nothing
// for any other value, such as "-".
func appendNumber(dst, value []byte) []byte {
	whole, fraction, hasPoint := bytes.Cut(value, []byte("."))
	if !isDigits(whole) || (hasPoint && !isDigits(fraction)) {
		return dst
	}
	for len(whole) > 1 && whole[0] == '0' {
		whole = whole[1:]
		value = value[1:]
	}
	return append(dst, value...)
}

func isDigits(s []byte) bool {
	return len(s) > 0 && !bytes.ContainsFunc(s, func(c rune) bool { return c < '0' || c > '9' })
}

// upstreamAttemptSeparators separate the per-attempt values in an $upstream_… variable.
var upstreamAttemptSeparators = [][]byte{[]byte(", "), []byte(" : ")}

func lastUpstreamAttemptValue(list []byte) []byte {
	for _, sep := range upstreamAttemptSeparators {
		if i := bytes.LastIndex(list, sep); i >= 0 {
			list = list[i+len(sep):]
		}
	}
	return list
}

func appendAttemptCount(dst, list []byte) []byte {
	n := 1
	for _, sep := range upstreamAttemptSeparators {
		n += bytes.Count(list, sep)
	}
	return strconv.AppendInt(dst, int64(n), 10)
}
