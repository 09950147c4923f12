package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/weir-lb/weir/node/admin"
)

// reply is the response of a server.
type reply struct {
	body    []byte
	failure *admin.Error // nil after a success
	stale   bool         // see admin.HeaderStale
}

// noResponseError is the failure of a request that may have reached a node.
type noResponseError struct {
	error
	isTransient bool // the connection broke, as it may during a reload or an upgrade
}

var errNotWeir = errors.New(`the response is not from weir's API; the URL must be that of an "api_listen" port or an "api" location`)

// send makes one request to one server. It never follows a redirect.
func (r *Remote) send(ctx context.Context, s *server, c *call) (*reply, error) {
	if r.opts.Token != "" && !strings.HasPrefix(s.url, "https:") {
		ctx = context.WithValue(ctx, loopbackOnlyKey{}, true)
	}
	var connected atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	request, err := c.encode(traced, s.url+apiPrefix)
	if err != nil {
		return &reply{failure: admin.Errorf(admin.BadRequest, "%v", err)}, nil
	}
	request.Header.Set("User-Agent", r.opts.UserAgent)
	if r.opts.Token != "" {
		request.Header.Set("Authorization", "Bearer "+r.opts.Token)
	}
	response, err := r.transport.RoundTrip(request)
	var body []byte
	if err == nil {
		body, err = c.readResponse(response)
	}
	switch {
	case err == nil:
		return r.parseResponse(s, c, response, body)
	case ctx.Err() != nil:
		err = errSilent
	default:
		err = r.explainTransportError(request, err)
	}
	if connected.Load() {
		return nil, &noResponseError{error: err, isTransient: ctx.Err() == nil}
	}
	return nil, err
}

// explainTransportError returns a short error that says what to do, if that is known.
func (r *Remote) explainTransportError(request *http.Request, err error) error {
	if explained := r.opts.Trust.explain(err); explained != nil {
		return explained
	}
	dns, isDNS := errors.AsType[*net.DNSError](err)
	code, isErrno := errors.AsType[syscall.Errno](err)
	op, isOp := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, ErrPlainHTTP):
		return ErrPlainHTTP
	case isOp && op.Op == "proxyconnect":
		return fmt.Errorf("cannot connect to the proxy in HTTPS_PROXY: %w", op.Err)
	case isDNS && request.URL.Scheme == "http" && r.opts.Token != "":
		return fmt.Errorf("cannot resolve %s (%s), and %w", dns.Name, dns.Err, ErrPlainHTTP)
	case isDNS:
		return fmt.Errorf("cannot resolve %s (%s)", dns.Name, dns.Err)
	case isErrno:
		return code
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the connection was closed")
	}
	return fmt.Errorf("%.300s", r.redact(err.Error()))
}

// minRedactedLen is the length below which a token is no secret, and may be part of any word.
const minRedactedLen = 8

// redact removes the token from text that a server has sent.
func (r *Remote) redact(text string) string {
	if len(r.opts.Token) < minRedactedLen {
		return text
	}
	return strings.ReplaceAll(text, r.opts.Token, "[token]")
}

// parseResponse tells weir's responses from those of access rules, proxies and other programs.
func (r *Remote) parseResponse(s *server, c *call, response *http.Response, body []byte) (*reply, error) {
	answer := &reply{body: body, stale: response.Header.Get(admin.HeaderStale) != ""}
	if response.StatusCode/100 == 2 {
		if _, isFile := c.response.(*admin.File); !isFile && !json.Valid(body) {
			return nil, &noResponseError{error: errNotWeir}
		}
		return answer, nil
	}
	var document struct {
		admin.ErrorBody
		Href string `json:"href"` // only in the errors of the NGINX Plus API
	}
	isJSON := json.Unmarshal([]byte(r.redact(string(body))), &document) == nil
	switch {
	case !isJSON || document.Error == nil || document.Error.Code == "":
		return r.explainForeignResponse(s, response)
	case document.Href != "":
		return nil, fmt.Errorf(`this API has no %s: the URL goes on after the path of the "api" location, or the node runs an older `+
			"version of weir; in that case stop weir on all nodes, install this version, and start them", apiPrefix)
	}
	answer.failure = document.Error
	if answer.failure.Code == admin.Unauthorized && r.opts.Token == "" {
		answer.failure.Text += "; pass a token with --token-file FILE, WEIR_TOKEN_FILE or WEIR_TOKEN"
	}
	return answer, nil
}

// explainForeignResponse describes an unsuccessful response that is not from the API. It omits the body, which may echo the request.
func (r *Remote) explainForeignResponse(s *server, response *http.Response) (*reply, error) {
	status := strings.TrimSpace(fmt.Sprintf("HTTP status %d %s", response.StatusCode, http.StatusText(response.StatusCode)))
	refuse := func(code admin.ErrorCode, cause string) (*reply, error) {
		return &reply{failure: admin.Errorf(code, "%s: %s: %s", s.url, status, cause)}, nil
	}
	switch code := response.StatusCode; {
	case code == http.StatusUnauthorized:
		return refuse(admin.Unauthorized, `the location wants a login of its own, such as "auth_basic"; `+
			`use the "api_listen" port, or a location with "api tokens=on" and no other login`)
	case code == http.StatusForbidden:
		return refuse(admin.Forbidden, `an access rule in front of the API, such as "deny", refuses this client`)
	case code == http.StatusRequestEntityTooLarge:
		return refuse(admin.TooLarge, `raise "client_max_body_size" for the "api" location, or use the "api_listen" port`)
	case code/100 == 3:
		return nil, fmt.Errorf("%s to %.200q; weir follows no redirects, so name the final URL", status, r.redact(response.Header.Get("Location")))
	case code == http.StatusTooManyRequests:
		return nil, fmt.Errorf("%s from a limit in front of the API", status)
	case code/100 == 5:
		return nil, &noResponseError{error: fmt.Errorf("%s from a proxy or a limit in front of the API", status)}
	case code == http.StatusBadRequest && strings.HasPrefix(s.url, "http:"):
		return nil, fmt.Errorf("%s; if the port expects TLS, use https://", status)
	}
	return nil, fmt.Errorf("%s: %w", status, errNotWeir)
}

// err returns the failure as an error.
func (a *reply) err() error {
	if a.failure == nil {
		return nil
	}
	return a.failure
}

// nodeProblem returns an error if another node may give a better answer.
func (a *reply) nodeProblem() error {
	switch admin.CodeOf(a.err()) {
	case admin.NotReady, admin.NoQuorum, admin.RejectedByCluster, admin.OutcomeUnknown:
		return a.failure
	}
	if a.stale {
		return errors.New("its state may be stale, because it cannot reach the leader")
	}
	return nil
}

// refusesCaller reports whether the request was refused before the node looked at its ID.
func (a *reply) refusesCaller() bool {
	switch admin.CodeOf(a.err()) {
	case admin.Unauthorized, admin.Forbidden, admin.WriteDisabled, admin.TooLarge:
		return true
	}
	return false
}

// saysMoreThanRefusal reports whether the reply has data, or is about a write that has taken effect in part.
func (a *reply) saysMoreThanRefusal() bool { return a.failure == nil || a.failure.RequestID != "" }

// decodeInto returns the failure, or stores the body in the value that response points to.
func (a *reply) decodeInto(response any) error {
	if a.failure != nil {
		return a.failure
	}
	if file, ok := response.(*admin.File); ok {
		*file = a.body
		return nil
	}
	if json.Unmarshal(a.body, response) != nil {
		return errNotWeir
	}
	return nil
}
