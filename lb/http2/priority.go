package http2

// Priority is the client's priority for a response (RFC 9218, 4).
type Priority struct {
	Urgency     uint8 // 0 the most urgent, 7 the least
	Incremental bool  // the response is useful before it is complete
}

// defaultPriority returns the priority of requests that specify none.
func defaultPriority() Priority { return Priority{Urgency: 3} }

// parsePriority parses a Priority header, a dictionary (RFC 8941, 3.2) in which only "u" and "i" are used. Malformed
// members are ignored, as RFC 9218, 5 advises for out-of-range values.
func parsePriority[T string | []byte](v T) Priority {
	p := defaultPriority()
	for i := 0; i < len(v); {
		for i < len(v) && (isBlank(v[i]) || v[i] == ',') {
			i++
		}
		from := i
		for i < len(v) && v[i] != ',' {
			i++
		}
		p.parseMember(string(v[from:i]))
	}
	return p
}

// parseMember parses one dictionary member.
func (p *Priority) parseMember(m string) {
	for len(m) > 0 && isBlank(m[len(m)-1]) {
		m = m[:len(m)-1]
	}
	switch {
	case len(m) == 3 && m[:2] == "u=" && '0' <= m[2] && m[2] <= '7':
		p.Urgency = m[2] - '0'
	case m == "i" || m == "i=?1":
		p.Incremental = true
	case m == "i=?0":
		p.Incremental = false
	}
}
