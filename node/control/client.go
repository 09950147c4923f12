package control

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"regexp"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/internal/buildinfo"
	"github.com/weir-lb/weir/node/process/runas"
)

// Client sends requests to a node's control socket, or over the network. A request fails with an *admin.Error if the node rejects
// it, and with an *UnreachableError if it cannot connect. Set the fields before the first use.
type Client struct {
	Host       host.Host // the machine that has the socket
	SocketPath string    // socket path
	Remote     *Remote   // if not nil, it is used instead of the socket
	// RequestID is the idempotency key of writes: a retried write is applied at most once. If empty, each call gets a
	// new ID.
	RequestID string
	// LinearizableReads makes reads see every write that any node has acknowledged. Otherwise they see what this node has
	// applied.
	LinearizableReads bool
	// Reason is recorded with each audited operation.
	Reason string
	// IfMatch, if not empty, is the entity tag that the object of a write must still have.
	IfMatch string
	// LeaderWaitTimeout is how long writes wait for a leader, or nil for the default.
	LeaderWaitTimeout *time.Duration
}

// UnreachableError reports a failure to connect to a control socket, or to any server of a Remote.
type UnreachableError struct {
	Path string // empty for a Remote, whose Err names the servers
	Err  error
}

// ErrUnresponsive means that the process holds the control socket but does not serve it; see Client.IsResponsive.
var ErrUnresponsive = errors.New("control socket does not respond")

// Error describes the failure and its likely cause.
func (e *UnreachableError) Error() string {
	hint := ""
	switch {
	case e.Path == "":
		return e.Err.Error()
	case CheckSocketPath(e.Path) != nil:
		return CheckSocketPath(e.Path).Error()
	case errors.Is(e.Err, ErrUnresponsive):
		return fmt.Sprintf("weir does not respond on unix:%s: the process is hung or stopped; nothing was changed", e.Path)
	case errors.Is(e.Err, syscall.ENOENT), errors.Is(e.Err, syscall.ECONNREFUSED):
		hint = ": is weir running?"
	case errors.Is(e.Err, syscall.EACCES), errors.Is(e.Err, syscall.EPERM):
		hint = ": only root and the user that weir runs as may connect"
	}
	return fmt.Sprintf("connect() to unix:%s failed (%s)%s", e.Path, errno.Text(e.Err), hint)
}

// Unwrap returns the cause.
func (e *UnreachableError) Unwrap() error { return e.Err }

// call is one operation with its arguments.
type call struct {
	spec           admin.Spec
	params         admin.Params
	requestID      string
	ifMatch        string
	body, response any
}

// isChange reports whether the outcome of the call is unknown if it gets no response.
func (c *call) isChange() bool { return c.spec.Mode == admin.Write || c.spec.Mode == admin.Command }

// outcomeUnknown returns the error of a change that may have taken effect.
func (c *call) outcomeUnknown(cause error) error {
	unknown := admin.Errorf(admin.OutcomeUnknown, "outcome unknown: no response from weir to request %s: %v", c.requestID, cause)
	if admin.CodeOf(cause) == admin.OutcomeUnknown {
		unknown.Text = cause.Error()
	}
	unknown.RequestID = c.requestID
	return unknown
}

// Do implements admin.Client. If a change was sent but no response arrived, its outcome is unknown.
func (c *Client) Do(ctx context.Context, spec admin.Spec, params admin.Params, body, response any) error {
	request := &call{
		spec:      spec,
		params:    c.withOptions(&spec, params),
		requestID: cmp.Or(c.RequestID, admin.NewRequestID()),
		ifMatch:   c.IfMatch,
		body:      body,
		response:  response,
	}
	if c.Remote != nil {
		return explainVersionMismatch(c.Remote.do(ctx, request))
	}
	err := explainVersionMismatch(c.send(ctx, request))
	if err == nil || !request.isChange() || admin.CodeOf(err) != "" || errors.As(err, new(*UnreachableError)) {
		return err
	}
	return request.outcomeUnknown(err)
}

// unknownNameText matches the errors for a route, a field or a query parameter that the node does not have.
var unknownNameText = regexp.MustCompile(`^(the API has no endpoint|unknown query parameter|.*json: unknown field) "`)

// explainVersionMismatch rewords the error of a node that does not know a request. The command is newer than the running weir between
// the installation of a binary and the upgrade.
func explainVersionMismatch(err error) error {
	switch code := admin.CodeOf(err); {
	case code == admin.UnsupportedVersion:
		return admin.Errorf(code, "the running weir is too old for this command: it lacks version %s of the API; "+
			"stop weir on all nodes, install this version, and start them", admin.Version)
	case (code == admin.NotFound || code == admin.BadRequest) && unknownNameText.MatchString(err.Error()):
		return admin.Errorf(code, "%v; if the running weir is older than this command, upgrade it first; "+
			"if it is older than %s, stop all nodes, install, and start them", err, buildinfo.OldestPeer)
	}
	return err
}

// withOptions returns a copy of params, with those that the client's fields stand for.
func (c *Client) withOptions(spec *admin.Spec, params admin.Params) admin.Params {
	all := admin.Params{}
	maps.Copy(all, params)
	if spec.Mode == admin.Write || spec.Action != "" {
		all["reason"] = c.Reason
	}
	switch spec.Mode {
	case admin.Read, admin.ReadReplicated:
		if c.LinearizableReads {
			all["consistency"] = "linearizable"
		}
	case admin.Write:
		if c.LeaderWaitTimeout != nil {
			all["wait"] = c.LeaderWaitTimeout.String()
		}
	}
	return all
}

// IsResponsive reports whether the process sends any response, even an error, within the timeout. A missing control socket, as
// during an upgrade, does not count as a hang. A Remote checks each server itself.
func (c *Client) IsResponsive(timeout time.Duration) bool {
	if c.Remote != nil {
		return true
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, err := admin.IndexEndpoint.Call(ctx, c, nil)
	return err == nil || ctx.Err() == nil || errors.As(err, new(*UnreachableError))
}

func (c *Client) send(ctx context.Context, request *call) error {
	r, err := request.encode(ctx, "http://weir/"+socketVersion)
	if err != nil {
		return err
	}
	transport := host.NewHTTPTransport(c.dial)
	transport.DisableKeepAlives = true
	transport.ExpectContinueTimeout = time.Minute
	response, err := (&http.Client{Transport: transport}).Do(r)
	if unreachable, ok := errors.AsType[*UnreachableError](err); ok {
		return unreachable
	}
	if err != nil {
		return err
	}
	return request.decode(response)
}

// encode returns the HTTP request. baseURL ends in the version of the API.
func (c *call) encode(ctx context.Context, baseURL string) (*http.Request, error) {
	var text []byte
	var err error
	switch body := c.body.(type) {
	case admin.None:
	case admin.File:
		text = body
	default:
		text, err = json.Marshal(body)
		if err != nil {
			return nil, err
		}
	}
	r, err := http.NewRequestWithContext(ctx, c.spec.Method, baseURL+c.params.Target(c.spec.Path), bytes.NewReader(text))
	if err != nil {
		return nil, err
	}
	if c.spec.Mode == admin.Write {
		r.Header.Set(admin.HeaderRequestID, c.requestID)
	}
	if c.ifMatch != "" {
		r.Header.Set("If-Match", `"`+c.ifMatch+`"`)
	}
	// A node that refuses the request closes the connection. Its response would be lost if the body were still being sent.
	if len(text) > admin.MaxRequestBodyBytes {
		r.Header.Set("Expect", "100-continue")
	}
	return r, nil
}

// maxResponseSize limits a response body, in bytes. An upstream can have ten thousand servers.
const maxResponseSize = 64 << 20

// readResponse reads and closes the body of a response.
func (c *call) readResponse(response *http.Response) ([]byte, error) {
	defer response.Body.Close()
	limit := int64(maxResponseSize)
	if _, isFile := c.response.(*admin.File); isFile && response.StatusCode/100 == 2 {
		limit = admin.MaxFileBytes
	}
	return io.ReadAll(io.LimitReader(response.Body, limit))
}

func (c *call) decode(response *http.Response) error {
	text, err := c.readResponse(response)
	if err != nil {
		return err
	}
	success := response.StatusCode/100 == 2
	if file, ok := c.response.(*admin.File); ok && success {
		*file = text
		return nil
	}
	if success {
		return json.Unmarshal(text, c.response)
	}
	var failure admin.ErrorBody
	if err := json.Unmarshal(text, &failure); err != nil || failure.Error == nil {
		return fmt.Errorf("unexpected response from the control socket: %s: %q", response.Status, text)
	}
	return failure.Error
}

func (c *Client) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := dialRetryingDuringUpgrade(ctx, c.Host, c.SocketPath, func() (conn net.Conn, err error) {
		err = runas.RetryAsOwner(c.SocketPath, func() error {
			conn, err = c.Host.Dial(ctx, "unix", c.SocketPath)
			return err
		})
		return conn, err
	})
	if err != nil {
		return nil, &UnreachableError{c.SocketPath, err}
	}
	return conn, nil
}
