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
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/runas"
	"github.com/weir-lb/weir/node/admin"
)

// Client sends requests to a node's control socket. Its methods return an *admin.Error if the node rejects a request, and an
// *UnreachableError if they cannot connect. Set the fields before the first use.
type Client struct {
	SocketPath string // socket path
	// RequestID is the idempotency key of writes: a retried write is applied at most once. If empty, each call gets a
	// new ID.
	RequestID string
	// LinearizableReads makes reads see every write that any node has acknowledged. Otherwise they see what this node has
	// applied.
	LinearizableReads bool
	// Reason is recorded with each write.
	Reason string
	// LeaderWaitTimeout is how long writes wait for a leader, or nil for the default.
	LeaderWaitTimeout *time.Duration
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
		hint = ": only root and the user that weir runs as may connect"
	}
	return fmt.Sprintf("connect() to unix:%s failed (%s)%s", e.Path, errno.Text(e.Err), hint)
}

// Unwrap returns the cause.
func (e *UnreachableError) Unwrap() error { return e.Err }

// IsUnsupported reports whether err means that the running weir is too old to support the request.
func IsUnsupported(err error) bool { return admin.CodeOf(err) == admin.NotFound }

// Status returns the status of the node and its cluster.
func (c *Client) Status(ctx context.Context) (admin.Status, error) {
	return doRead[admin.Status](ctx, c, "/v1/status")
}

// TrafficCounters returns the traffic counters of all nodes.
func (c *Client) TrafficCounters(ctx context.Context) (admin.ClusterActivity, error) {
	return doRead[admin.ClusterActivity](ctx, c, "/v1/activity")
}

// RequestTraces returns the request traces of all nodes that match filters; see admin.TraceFilterNames.
func (c *Client) RequestTraces(ctx context.Context, filters url.Values) (admin.TraceList, error) {
	return doJSON[admin.TraceList](ctx, c, http.MethodGet, "/v1/traces?"+filters.Encode(), nil)
}

// Health returns the health summary of the cluster.
func (c *Client) Health(ctx context.Context) (admin.Health, error) {
	return doRead[admin.Health](ctx, c, "/v1/health")
}

// ActiveConfigIdentity returns the path and hash of the configuration that the node runs.
func (c *Client) ActiveConfigIdentity(ctx context.Context) (admin.ConfigIdentity, error) {
	return doJSON[admin.ConfigIdentity](ctx, c, http.MethodGet, "/v1/configuration", nil)
}

// Explain returns the steps that the node would take to handle the HTTP request q.
func (c *Client) Explain(ctx context.Context, q admin.ExplainRequest) ([]string, error) {
	return doJSON[[]string](ctx, c, http.MethodPost, "/v1/explain", q)
}

// Members returns the nodes of the cluster.
func (c *Client) Members(ctx context.Context) ([]admin.Node, error) {
	return doRead[[]admin.Node](ctx, c, "/v1/members")
}

// Upstreams returns all upstreams.
func (c *Client) Upstreams(ctx context.Context) ([]admin.Upstream, error) {
	return doRead[[]admin.Upstream](ctx, c, "/v1/upstreams")
}

// Upstream returns one upstream.
func (c *Client) Upstream(ctx context.Context, name string) (admin.Upstream, error) {
	return doRead[admin.Upstream](ctx, c, upstreamPath(name))
}

func upstreamPath(upstream string) string { return "/v1/upstreams/" + url.PathEscape(upstream) }

func serverPath(upstream, server string) string {
	return upstreamPath(upstream) + "/servers/" + url.PathEscape(server)
}

// LookupWriteResult returns the result of an earlier write.
func (c *Client) LookupWriteResult(ctx context.Context, requestID string) (admin.Result, error) {
	return doRead[admin.Result](ctx, c, "/v1/requests/"+url.PathEscape(requestID))
}

// AddServer adds a server to an upstream.
func (c *Client) AddServer(ctx context.Context, upstream string, s admin.AddServerRequest) (admin.Result, error) {
	return doWrite[admin.Result](ctx, c, http.MethodPost, upstreamPath(upstream)+"/servers", s)
}

// EditServer changes a server, identified by the address in its server line or by its route.
func (c *Client) EditServer(ctx context.Context, upstream, server string, e admin.ServerEdit) (admin.Result, error) {
	return doWrite[admin.Result](ctx, c, http.MethodPatch, serverPath(upstream, server), e)
}

// RemoveServer removes a server from an upstream.
func (c *Client) RemoveServer(ctx context.Context, upstream, server string) (admin.Result, error) {
	return doWrite[admin.Result](ctx, c, http.MethodDelete, serverPath(upstream, server), nil)
}

// RecentChanges returns the most recent server changes, newest first.
func (c *Client) RecentChanges(ctx context.Context) ([]admin.ServerChangeRecord, error) {
	return doRead[[]admin.ServerChangeRecord](ctx, c, "/v1/changes")
}

// Undo reverts the upstream server change with the given index.
func (c *Client) Undo(ctx context.Context, index string) (admin.Result, error) {
	return doWrite[admin.Result](ctx, c, http.MethodPost, "/v1/changes/"+url.PathEscape(index)+"/undo", nil)
}

// Overrides returns the runtime changes to upstream servers, which take precedence over the configuration file.
func (c *Client) Overrides(ctx context.Context) ([]admin.Override, error) {
	return doRead[[]admin.Override](ctx, c, "/v1/overrides")
}

// ResetOverrides removes the overrides of an upstream, or of one server or address if server is not empty.
func (c *Client) ResetOverrides(ctx context.Context, upstream, server string) (admin.ResetResult, error) {
	path := upstreamPath(upstream)
	if server != "" {
		path = serverPath(upstream, server)
	}
	return doWrite[admin.ResetResult](ctx, c, http.MethodPost, path+"/reset", nil)
}

// Backup returns a backup file. With force it succeeds even without a quorum.
func (c *Client) Backup(ctx context.Context, force bool) ([]byte, error) {
	return doJSON[rawBody](ctx, c, http.MethodGet, "/v1/backup?force="+strconv.FormatBool(force), nil)
}

// Restore replaces the runtime state with a backup file. With force it accepts a backup from a cluster with another
// name.
func (c *Client) Restore(ctx context.Context, file []byte, force bool) (admin.RestoreResult, error) {
	return doWrite[admin.RestoreResult](ctx, c, http.MethodPost, restorePath+"?force="+strconv.FormatBool(force), rawBody(file))
}

// TransferLeadership makes another node the leader.
func (c *Client) TransferLeadership(ctx context.Context) (admin.Result, error) {
	return doWrite[admin.Result](ctx, c, http.MethodPost, "/v1/cluster/transfer", nil)
}

// Leave permanently removes the node from its cluster.
func (c *Client) Leave(ctx context.Context) (admin.Result, error) {
	return doWrite[admin.Result](ctx, c, http.MethodPost, "/v1/cluster/leave", nil)
}

// RemoveNode permanently removes the node with the given name or ID.
func (c *Client) RemoveNode(ctx context.Context, node string) (admin.Result, error) {
	return doWrite[admin.Result](ctx, c, http.MethodDelete, "/v1/members/"+url.PathEscape(node), nil)
}

// RecoverQuorum makes the node the only voter, to recover from a lost quorum.
func (c *Client) RecoverQuorum(ctx context.Context, r RecoverRequest) (admin.Result, error) {
	return doWrite[admin.Result](ctx, c, http.MethodPost, "/v1/cluster/recover", r)
}

// RotateKeys generates a new key for each key ring that r selects.
func (c *Client) RotateKeys(ctx context.Context, r RotateKeysRequest) (admin.Result, error) {
	return doWrite[admin.Result](ctx, c, http.MethodPost, "/v1/cluster/keys/rotate", r)
}

// ProcessStatus describes the process of the node with the given name or ID.
func (c *Client) ProcessStatus(ctx context.Context, node string) (admin.ProcessStatus, error) {
	return doRead[admin.ProcessStatus](ctx, c, "/v1/members/"+url.PathEscape(node)+"/process")
}

// UpgradeNode starts an upgrade on a node, and returns the status of its process before the upgrade.
func (c *Client) UpgradeNode(ctx context.Context, node string, r admin.UpgradeRequest) (admin.ProcessStatus, error) {
	return doJSON[admin.ProcessStatus](ctx, c, http.MethodPost, "/v1/members/"+url.PathEscape(node)+"/upgrade", r)
}

// Upgrade replaces the running process with a new binary. It returns when the new process is serving and the watch
// period has passed. On error the old process keeps serving.
func (c *Client) Upgrade(ctx context.Context, u admin.UpgradeOptions) (admin.UpgradeResult, error) {
	return doJSON[admin.UpgradeResult](ctx, c, http.MethodPost, "/v1/process/upgrade", u)
}

// Reload makes the process reload its configuration, and returns when the new one is active.
func (c *Client) Reload(ctx context.Context) (ReloadResult, error) {
	return doWrite[ReloadResult](ctx, c, http.MethodPost, "/v1/process/reload", nil)
}

// ReopenLogs makes the process reopen its log files.
func (c *Client) ReopenLogs(ctx context.Context) error {
	return c.sendProcessCommand(ctx, "reopen", nil)
}

// Drain makes the process direct clients to other nodes. Clients that still connect are served.
func (c *Client) Drain(ctx context.Context) error { return c.sendProcessCommand(ctx, "drain", nil) }

// Undrain returns a draining node to service.
func (c *Client) Undrain(ctx context.Context) error { return c.sendProcessCommand(ctx, "up", nil) }

// StopOldProcess asks the new process of an upgrade to stop the old one, and returns when the old one has handed
// everything over.
func (c *Client) StopOldProcess(ctx context.Context, r StopOldProcessRequest) error {
	return c.sendProcessCommand(ctx, "dismiss", r)
}

func (c *Client) sendProcessCommand(ctx context.Context, name string, body any) error {
	_, err := doWrite[struct{}](ctx, c, http.MethodPost, "/v1/process/"+name, body)
	return err
}

// IsResponsive reports whether the process sends any response, even an error, within the timeout.
func (c *Client) IsResponsive(timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, err := c.do(ctx, http.MethodGet, "/v1/", nil, nil)
	return err == nil || ctx.Err() == nil || errors.As(err, new(*UnreachableError)) // a missing control socket, as during an upgrade, does not count as a hang
}

// doJSON sends a request and returns the decoded response.
func doJSON[T any](ctx context.Context, c *Client, method, path string, body any) (response T, err error) {
	_, err = c.do(ctx, method, path, body, &response)
	return response, err
}

// doRead sends a GET request with the client's consistency level and returns the decoded response.
func doRead[T any](ctx context.Context, c *Client, path string) (T, error) {
	if c.LinearizableReads {
		path += "?consistency=linearizable"
	}
	return doJSON[T](ctx, c, http.MethodGet, path, nil)
}

// doWrite sends a write request and returns the decoded response. The target may include a query string. If the request
// was sent but no response arrived, the outcome is unknown.
func doWrite[T any](ctx context.Context, c *Client, method, target string, body any) (response T, err error) {
	path, query, _ := strings.Cut(target, "?")
	values, err := url.ParseQuery(query)
	if err != nil {
		return response, err
	}
	if c.LeaderWaitTimeout != nil {
		values.Set("wait", c.LeaderWaitTimeout.String())
	}
	if c.Reason != "" {
		values.Set("why", c.Reason)
	}
	if len(values) > 0 {
		path += "?" + values.Encode()
	}
	id, err := c.do(ctx, method, path, body, &response)
	if err != nil && !errors.As(err, new(*admin.Error)) && !errors.As(err, new(*UnreachableError)) {
		err = &admin.Error{Code: admin.OutcomeUnknown, RequestID: id, Text: fmt.Sprintf("outcome unknown: no response from weir to request %s: %v", id, err)}
	}
	return response, err
}

// maxResponseSize limits a response body, in bytes. An upstream can have ten thousand servers.
const maxResponseSize = 64 << 20

// do sends a request and decodes the response into into. It returns the request ID that it used.
func (c *Client) do(ctx context.Context, method, path string, body, into any) (id string, err error) {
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
		if id = c.RequestID; id == "" {
			id = admin.NewRequestID()
		}
		r.Header.Set(headerRequestID, id)
	}
	client := &http.Client{Transport: &http.Transport{DialContext: c.dial, DisableKeepAlives: true}}
	response, err := client.Do(r)
	if err != nil {
		if unreachable, ok := errors.AsType[*UnreachableError](err); ok {
			return id, unreachable
		}
		return id, err
	}
	defer response.Body.Close()
	if file, ok := into.(*rawBody); ok && response.StatusCode == http.StatusOK {
		*file, err = io.ReadAll(io.LimitReader(response.Body, admin.MaxBackupBytes))
		return id, err
	}
	text, err = io.ReadAll(io.LimitReader(response.Body, maxResponseSize))
	switch {
	case err != nil:
		return id, err
	case response.StatusCode/100 == 2:
		return id, json.Unmarshal(text, into)
	}
	var failure errorBody
	if err := json.Unmarshal(text, &failure); err != nil || failure.Error == nil {
		return id, fmt.Errorf("unexpected response from the control socket: %s: %q", response.Status, text)
	}
	return id, failure.Error
}

func (c *Client) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	conn, err := dialRetryingDuringUpgrade(ctx, c.SocketPath, func() (conn net.Conn, err error) {
		err = runas.RetryAsOwner(c.SocketPath, func() error {
			conn, err = new(net.Dialer).DialContext(ctx, "unix", c.SocketPath)
			return err
		})
		return conn, err
	})
	if err != nil {
		return nil, &UnreachableError{c.SocketPath, err}
	}
	return conn, nil
}
