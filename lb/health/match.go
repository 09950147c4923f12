package health

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// httpMatcher is a compiled match block. It implements ResponseMatcher.
type httpMatcher struct {
	status       *config.MatchStatus
	headers      []headerTest
	bodyRegex    *variable.Regex // nil accepts any body
	negateBody   bool
	requirements []requiredVariable
}

type headerTest struct {
	name  []byte
	op    config.HeaderMatchOp
	value []byte
	regex *variable.Regex
}

type requiredVariable struct {
	name string
	text *variable.Template
}

// NewMatch compiles a match block. A nil conf gives the default, which accepts statuses 200 to 399. Errors include the
// directive's position.
func NewMatch(t *variable.Table, conf *config.Match) (ResponseMatcher, error) {
	if conf == nil {
		return &httpMatcher{status: &config.MatchStatus{Ranges: []config.StatusRange{{First: 200, Last: 399}}}}, nil
	}
	m := &httpMatcher{status: conf.Status}
	for _, h := range conf.Headers {
		test := headerTest{name: []byte(h.Name), op: h.Op, value: []byte(h.Value)}
		if h.Regex != nil {
			var err error
			test.regex, err = variable.CompileRegex(t, *h.Regex)
			if err != nil {
				return nil, err
			}
		}
		m.headers = append(m.headers, test)
	}
	if b := conf.Body; b != nil {
		var err error
		m.bodyRegex, err = variable.CompileRegex(t, b.Regex)
		if err != nil {
			return nil, err
		}
		m.negateBody = b.Not
	}
	for _, r := range conf.Require {
		text, err := variable.Compile(t, r.Value)
		if err != nil {
			return nil, r.Pos.Errorf("%v", err)
		}
		m.requirements = append(m.requirements, requiredVariable{r.Value, text})
	}
	return m, nil
}

// WantsBody implements ResponseMatcher.
func (m *httpMatcher) WantsBody() bool { return m.bodyRegex != nil }

// Match implements ResponseMatcher. All tests must pass.
func (m *httpMatcher) Match(r *request.Request, body []byte) (reason FailureReason, detail string) {
	if s := r.Attempts[0].Status; !statusMatches(m.status, s) {
		return ReasonBadStatus, strconv.Itoa(s)
	}
	for i := range m.headers {
		if h := &m.headers[i]; !h.matches(r) || r.EvalFailed() {
			return ReasonHeaderMismatch, string(h.name)
		}
	}
	if m.bodyRegex != nil && (m.bodyRegex.Match(r, body) == m.negateBody || r.EvalFailed()) {
		return ReasonBodyMismatch, fmt.Sprintf("match failed on the first %d bytes", len(body))
	}
	for _, q := range m.requirements {
		if !variable.IsTrue(q.text.Value(r)) {
			return ReasonRequireFailed, q.name
		}
	}
	return ReasonNone, ""
}

// statusMatches reports whether status passes the test m. A nil m accepts any status.
func statusMatches(m *config.MatchStatus, status int) bool {
	if m == nil {
		return true
	}
	return m.Not != slices.ContainsFunc(m.Ranges, func(r config.StatusRange) bool { return r.First <= status && status <= r.Last })
}

// matches tests all headers with the name. "=" and "~" need one matching value. Their negations need the header to be
// present with no matching value.
func (h *headerTest) matches(r *request.Request) bool {
	header := &r.UpstreamHeader
	seen := false
	matched := false
	for i := range header.Fields {
		f := &header.Fields[i]
		if !request.EqualFold(header.Name(f), h.name) {
			continue
		}
		seen = true
		value := header.Value(f)
		switch {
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
	case config.MatchNotEqual, config.MatchHeaderNotRegex:
		return seen && !matched
	}
	return matched
}
