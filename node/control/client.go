package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errno"
)

// Client sends requests to a node's control socket. Its methods return a *Failure if the node rejects a request, and an
// *UnreachableError if they cannot connect. Set the fields before the first use.
type Client struct {
	Path string // socket path
	// RequestID is the idempotency key of writes: a retried write is applied at most once. If empty, each call gets a
	// new ID.
	RequestID string
	// Linearizable makes reads see every write that any node has acknowledged. Otherwise they see what this node has
	// applied.
	Linearizable bool
	// Reason is recorded with each write.
	Reason string
	// Wait is how long writes wait for a leader, or nil for the default.
	Wait *time.Duration
}

// UnreachableError reports a failure to connect to a control socket.
type UnreachableError struct {
	Path string
	Err  error
}

// Error describes the failure and its likely cause.
func (e *UnreachableError) Error() string {
	hint := ""
	switch {
	case errors.Is(e.Err, syscall.ENOENT), errors.Is(e.Err, syscall.ECONNREFUSED):
		hint = ": is weir running?"
	case errors.Is(e.Err, syscall.EACCES), errors.Is(e.Err, syscall.EPERM):
		hint = ": only root and the user that weir runs as may use it"
	}
	return fmt.Sprintf("connect() to unix:%s failed (%s)%s", e.Path, errno.Text(e.Err), hint)
}

// Unwrap returns the cause.
func (e *UnreachableError) Unwrap() error { return e.Err }

// Status returns the status of the node and its cluster.
func (c *Client) Status(ctx context.Context) (s Status, err error) {
	return s, c.get(ctx, "/v1/status", &s)
}

// Members returns the nodes of the cluster.
func (c *Client) Members(ctx context.Context) (list []Member, err error) {
	return list, c.get(ctx, "/v1/members", &list)
}

// Upstreams returns all upstreams.
func (c *Client) Upstreams(ctx context.Context) (list []Upstream, err error) {
	return list, c.get(ctx, "/v1/upstreams", &list)
}

// Upstream returns one upstream.
func (c *Client) Upstream(ctx context.Context, name string) (u Upstream, err error) {
	return u, c.get(ctx, "/v1/upstreams/"+url.PathEscape(name), &u)
}

// Outcome returns the result of an earlier write.
func (c *Client) Outcome(ctx context.Context, request string) (o Outcome, err error) {
	return o, c.get(ctx, "/v1/requests/"+url.PathEscape(request), &o)
}

// AddServer adds a server to an upstream.
func (c *Client) AddServer(ctx context.Context, upstream string, s NewServer) (Outcome, error) {
	return c.write(ctx, http.MethodPost, serversPath(upstream), s)
}

// EditServer changes a server, identified by the address in its server line or by its route.
func (c *Client) EditServer(ctx context.Context, upstream, server string, e ServerEdit) (Outcome, error) {
	return c.write(ctx, http.MethodPatch, serversPath(upstream)+"/"+url.PathEscape(server), e)
}

// RemoveServer removes a server from an upstream.
func (c *Client) RemoveServer(ctx context.Context, upstream, server string) (Outcome, error) {
	return c.write(ctx, http.MethodDelete, serversPath(upstream)+"/"+url.PathEscape(server), nil)
}

func serversPath(upstream string) string {
	return "/v1/upstreams/" + url.PathEscape(upstream) + "/servers"
}

// Changes returns the most recent server changes, newest first.
func (c *Client) Changes(ctx context.Context) (list []Change, err error) {
	return list, c.get(ctx, "/v1/changes", &list)
}

// Undo reverts a server change.
func (c *Client) Undo(ctx context.Context, index string) (Outcome, error) {
	return c.write(ctx, http.MethodPost, "/v1/changes/"+url.PathEscape(index)+"/undo", nil)
}

// TransferLeadership makes another node the leader.
func (c *Client) TransferLeadership(ctx context.Context) (Outcome, error) {
	return c.write(ctx, http.MethodPost, "/v1/cluster/transfer", nil)
}

// Leave permanently removes the node from its cluster.
func (c *Client) Leave(ctx context.Context) (Outcome, error) {
	return c.write(ctx, http.MethodPost, "/v1/cluster/leave", nil)
}

// RemoveNode permanently removes the node with the given name or ID.
func (c *Client) RemoveNode(ctx context.Context, node string) (Outcome, error) {
	return c.write(ctx, http.MethodDelete, "/v1/members/"+url.PathEscape(node), nil)
}

// Recover makes the node the only voter, to recover from a lost quorum.
func (c *Client) Recover(ctx context.Context, r RecoverRequest) (Outcome, error) {
	return c.write(ctx, http.MethodPost, "/v1/cluster/recover", r)
}

// RotateKeys generates new keys.
func (c *Client) RotateKeys(ctx context.Context, r RotateRequest) (Outcome, error) {
	return c.write(ctx, http.MethodPost, "/v1/cluster/keys/rotate", r)
}

func (c *Client) get(ctx context.Context, path string, into any) error {
	if c.Linearizable {
		path += "?consistency=linearizable"
	}
	_, err := c.do(ctx, http.MethodGet, path, nil, into)
	return err
}

// write sends a write request. If the request was sent but no response arrived, the outcome is unknown.
func (c *Client) write(ctx context.Context, method, path string, body any) (o Outcome, err error) {
	return o, c.writeInto(ctx, method, path, body, &o)
}

// writeInto is like write, for any response type. The target may include a query string.
func (c *Client) writeInto(ctx context.Context, method, target string, body, into any) error {
	path, query, _ := strings.Cut(target, "?")
	values, err := url.ParseQuery(query)
	if err != nil {
		return err
	}
	if c.Wait != nil {
		values.Set("wait", c.Wait.String())
	}
	if c.Reason != "" {
		values.Set("why", c.Reason)
	}
	if len(values) > 0 {
		path += "?" + values.Encode()
	}
	request, err := c.do(ctx, method, path, body, into)
	var failure *Failure
	var unreachable *UnreachableError
	if err != nil && !errors.As(err, &failure) && !errors.As(err, &unreachable) {
		return &Failure{Code: OutcomeUnknown, Text: fmt.Sprintf("no answer to request %s: %v", request, err), Request: request}
	}
	return err
}

// maxResponseSize limits a response body, in bytes. An upstream can have ten thousand servers.
const maxResponseSize = 64 << 20

// do sends a request and decodes the response into into. It returns the request ID that it used.
func (c *Client) do(ctx context.Context, method, path string, body, into any) (request string, err error) {
	text, raw := body.(rawBody)
	if body != nil && !raw {
		if text, err = json.Marshal(body); err != nil {
			return "", err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://weir"+path, bytes.NewReader(text))
	if err != nil {
		return "", err
	}
	if method != http.MethodGet {
		if request = c.RequestID; request == "" {
			request = NewRequestID()
		}
		r.Header.Set(headerRequestID, request)
	}
	client := &http.Client{Transport: &http.Transport{DialContext: c.dial, DisableKeepAlives: true}}
	response, err := client.Do(r)
	if err != nil {
		var unreachable *UnreachableError
		if errors.As(err, &unreachable) {
			return request, unreachable
		}
		return request, err
	}
	defer response.Body.Close()
	if file, ok := into.(*rawBody); ok && response.StatusCode == http.StatusOK {
		*file, err = io.ReadAll(io.LimitReader(response.Body, MaxBackup))
		return request, err
	}
	text, err = io.ReadAll(io.LimitReader(response.Body, maxResponseSize))
	switch {
	case err != nil:
		return request, err
	case response.StatusCode/100 == 2:
		return request, json.Unmarshal(text, into)
	}
	var failure failureBody
	if err := json.Unmarshal(text, &failure); err != nil || failure.Error == nil {
		return request, fmt.Errorf("answer %s: %q", response.Status, text)
	}
	return request, failure.Error
}

func (c *Client) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := dialAcrossHandover(ctx, c.Path, func() (conn net.Conn, err error) {
		err = RetryAsOwner(c.Path, func() error {
			conn, err = new(net.Dialer).DialContext(ctx, "unix", c.Path)
			return err
		})
		return conn, err
	})
	if err != nil {
		return nil, &UnreachableError{c.Path, err}
	}
	return conn, nil
}
