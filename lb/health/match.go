package health

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// match is a compiled match block. It implements Matcher.
type match struct {
	status  *config.MatchStatus
	headers []headerTest
	body    *variable.Regex // nil accepts any body
	notBody bool
	require []requirement
}

type headerTest struct {
	name  []byte
	op    config.MatchOp
	value []byte
	regex *variable.Regex
}

type requirement struct {
	name string
	text *variable.Template
}

// NewMatch compiles a match block. A nil conf gives the default, which accepts statuses 200 to 399. Errors include the
// directive's position.
func NewMatch(t *variable.Table, conf *config.Match) (Matcher, error) {
	if conf == nil {
		return &match{status: &config.MatchStatus{Ranges: []config.StatusRange{{First: 200, Last: 399}}}}, nil
	}
	m := &match{status: conf.Status}
	for _, h := range conf.Headers {
		test := headerTest{name: []byte(h.Name), op: h.Op, value: []byte(h.Value)}
		if h.Regex != nil {
			var err error
			if test.regex, err = variable.CompileRegex(t, *h.Regex); err != nil {
				return nil, err
			}
		}
		m.headers = append(m.headers, test)
	}
	if b := conf.Body; b != nil {
		var err error
		if m.body, err = variable.CompileRegex(t, b.Regex); err != nil {
			return nil, err
		}
		m.notBody = b.Not
	}
	for _, r := range conf.Require {
		text, err := variable.Compile(t, r.Value)
		if err != nil {
			return nil, r.Pos.Errorf("%v", err)
		}
		m.require = append(m.require, requirement{r.Value, text})
	}
	return m, nil
}

// WantsBody implements Matcher.
func (m *match) WantsBody() bool { return m.body != nil }

// Match implements Matcher. All tests must pass.
func (m *match) Match(r *request.Request, body []byte) (reason Reason, detail string) {
	if s := r.Attempts[0].Status; !statusMatches(m.status, s) {
		return ReasonStatus, strconv.Itoa(s)
	}
	for i := range m.headers {
		if h := &m.headers[i]; !h.matches(r) || r.Failed() {
			return ReasonHeader, string(h.name)
		}
	}
	if m.body != nil && (m.body.Match(r, body) == m.notBody || r.Failed()) {
		return ReasonBody, fmt.Sprintf("%d bytes were looked at", len(body))
	}
	for _, q := range m.require {
		if !variable.IsTrue(q.text.Value(r)) {
			return ReasonRequire, q.name
		}
	}
	return ReasonNone, ""
}

// statusMatches reports whether status passes the test m. A nil m accepts any status.
func statusMatches(m *config.MatchStatus, status int) bool {
	if m == nil {
		return true
	}
	for _, r := range m.Ranges {
		if r.First <= status && status <= r.Last {
			return !m.Not
		}
	}
	return m.Not
}

// matches tests all headers with the name. "=" and "~" need one matching value. Their negations need the header to be
// present with no matching value.
func (h *headerTest) matches(r *request.Request) bool {
	header := &r.Upstream
	seen, matched := false, false
	for i := range header.Fields {
		f := &header.Fields[i]
		if !request.EqualFold(header.Name(f), h.name) {
			continue
		}
		seen = true
		switch value := header.Value(f); {
		case h.regex != nil:
			matched = matched || h.regex.Match(r, value)
		default:
			matched = matched || bytes.Equal(value, h.value)
		}
	}
	switch h.op {
	case config.MatchPresent:
		return seen
	case config.MatchAbsent:
		return !seen
	case config.MatchNotEqual, config.MatchNotLike:
		return seen && !matched
	}
	return matched
}
