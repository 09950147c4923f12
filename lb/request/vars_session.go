package request

import (
	"strconv"

	"github.com/weir-lb/weir/lb/variable"
)

// AddSessionVariables adds every variable that a session of stream can tell. A session is a Request of which nothing of HTTP
// is set: its Length is what came from the client, its Reply has the status and what was sent, and its Host is the
// name of its server.
func AddSessionVariables(t *variable.Table, env Env) {
	env.Counts = nil
	variable.AddClock(t)
	addProcess(t, env)
	addEnds(t)
	addTLV(t)
	addTLS(t)
	addCaptures(t)
	add(t, "protocol", func(r *Request) ([]byte, bool) {
		if r.UDP {
			return textUDP, true
		}
		return textTCP, true
	})
	add(t, "status", func(r *Request) ([]byte, bool) { return r.number(int64(r.Reply.Status)) })
	add(t, "bytes_received", func(r *Request) ([]byte, bool) { return r.number(r.Length) })
	add(t, "bytes_sent", func(r *Request) ([]byte, bool) { return r.number(r.Reply.Sent) })
	add(t, "session_time", func(r *Request) ([]byte, bool) { return r.since(r.Start), true })
	add(t, "limit_conn_status", func(r *Request) ([]byte, bool) { return limitWords[r.LimitConns], r.LimitConns != 0 })
	addAttempts(t, "upstream_addr", func(dst []byte, a *Attempt) []byte { return append(dst, a.Addr...) })
	addAttempts(t, "upstream_connect_time", func(dst []byte, a *Attempt) []byte { return appendReached(dst, a.Connect) })
	addAttempts(t, "upstream_first_byte_time", func(dst []byte, a *Attempt) []byte { return appendReached(dst, a.Header) })
	addAttempts(t, "upstream_session_time", func(dst []byte, a *Attempt) []byte { return appendReached(dst, a.Response) })
	addAttempts(t, "upstream_bytes_sent", func(dst []byte, a *Attempt) []byte { return strconv.AppendInt(dst, a.Sent, 10) })
	addAttempts(t, "upstream_bytes_received", func(dst []byte, a *Attempt) []byte { return strconv.AppendInt(dst, a.Received, 10) })
	addRedefinable(t, "server_name", func(r *Request) ([]byte, bool) { return r.Host, true })
	addRedefinable(t, "upstream_last_addr", upstreamLastAddr)
}

// addRedefinable adds a variable that map or set may replace. Older versions of nginx lack these in stream, so configurations
// written for them define their own.
func addRedefinable(t *variable.Table, name string, get func(*Request) ([]byte, bool)) {
	v, _ := t.AddAssigned(name) // fails only for a name that is taken
	assigned := v.Get
	v.Get = func(s variable.Source) ([]byte, bool) {
		if value, found := assigned(s); found {
			return value, true
		}
		return get(s.(*Request))
	}
}

var textTCP, textUDP = []byte("TCP"), []byte("UDP")
