package replica

import (
	"bytes"
	"context"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
)

// adminEndpoint identifies the admin handler, API or metrics, that must serve a request.
type adminEndpoint struct {
	Metrics bool
	Base    string // base path of the API
	Write   bool
}

// forwardedRequest is an admin request that a replica (a process replaced by an upgrade) forwards to the primary (the
// process that holds the cluster state). It is encoded by gob, so the field names are part of the format.
type forwardedRequest struct {
	Endpoint                  adminEndpoint
	Method, Host, Path, Query string
	RequestURI, RemoteAddr    string
	LocalAddr                 *net.TCPAddr
	Client                    lb.AdminClient
	Header                    http.Header
	Body                      []byte
}

// API implements lb.AdminHandlerFactory.
func (p *Replicator) API(base string, write bool) http.Handler {
	return p.adminHandler(adminEndpoint{Base: base, Write: write})
}

// Metrics implements lb.AdminHandlerFactory.
func (p *Replicator) Metrics() http.Handler { return p.adminHandler(adminEndpoint{Metrics: true}) }

// Dashboard implements lb.AdminHandlerFactory. The page is stateless, so this process always serves it itself.
func (p *Replicator) Dashboard(api string) http.Handler { return p.Admin.Dashboard(api) }

// adminHandler returns a handler that has each request served by the primary, the process that holds the cluster state
// at that time.
func (p *Replicator) adminHandler(e adminEndpoint) http.Handler {
	local := p.Admin.Metrics()
	if !e.Metrics {
		local = p.Admin.API(e.Base, e.Write)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mayWrite := e.Write || lb.AdminClientFrom(r.Context()).RequiresRole
		if mayWrite && r.Method != http.MethodGet && r.Method != http.MethodHead {
			p.serveAPIWrite(w, r, e, local)
		} else if p.currentRole(r.Context(), true) != roleConnectedReplica || p.forwardToPrimary(w, r, e, nil) != nil {
			local.ServeHTTP(w, r)
		}
	})
}

// serveAPIWrite serves an API write in the primary, the process that holds the cluster state. A replica must never
// apply the write to its own copy: the change would be acknowledged and then lost.
func (p *Replicator) serveAPIWrite(w http.ResponseWriter, r *http.Request, e adminEndpoint, local http.Handler) {
	// Read the body before starting the write, because a binary upgrade waits for API writes in progress and a slow
	// client must not delay it. Read one byte past the limit, so that the API can reject an oversized body.
	body, err := io.ReadAll(io.LimitReader(r.Body, p.MaxAPIBodyBytes(r, e.Base)+1))
	if err != nil {
		writeError(w, http.StatusBadRequest, "BodyReadError", "failed to read request body")
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	switch p.beginAPIWrite(r.Context()) {
	case rolePrimary:
		defer p.activeAPIWrites.Done()
		local.ServeHTTP(waitForReplicasWriter{w, p}, r)
	case roleConnectedReplica:
		if err := p.forwardToPrimary(w, r, e, body); err != nil {
			writeError(w, http.StatusGatewayTimeout, string(admin.OutcomeUnknown), fmt.Sprintf("outcome unknown: no response from the new process: %v", err))
		}
	default:
		w.Header().Set("Retry-After", "1")
		writeError(w, http.StatusServiceUnavailable, "NotReady",
			"this process was replaced in an upgrade and cannot reach the new one; retry on a new connection")
	}
}

// beginAPIWrite waits until some process is the primary (holds the cluster state) and returns this process's role. If
// that is rolePrimary, the caller must call p.activeAPIWrites.Done.
func (p *Replicator) beginAPIWrite(ctx context.Context) processRole {
	p.mu.Lock()
	defer p.mu.Unlock()
	for deadline := time.Now().Add(apiWriteTimeout); p.role == roleReplicaAwaitingPrimary && p.waitForChange(ctx, deadline); {
	}
	if p.role == rolePrimary {
		p.activeAPIWrites.Add(1)
	}
	return p.role
}

// waitForReplicasWriter delays the response to an API write until the old processes still serving after an upgrade
// (replicas) have the change.
type waitForReplicasWriter struct {
	http.ResponseWriter
	replicator *Replicator
}

// WriteHeader implements http.ResponseWriter.
func (w waitForReplicasWriter) WriteHeader(status int) {
	w.replicator.WaitForReplicas()
	w.ResponseWriter.WriteHeader(status)
}

// adminPath is where the primary serves a forwardedRequest.
const adminPath = "/admin"

// COMPAT(0.3.0): a replica of 0.3.0 sends requests with a role or a token to adminPathWithRoles, and requires headerForwarded in the response.
const (
	adminPathWithRoles = "/admin-with-roles"
	headerForwarded    = "X-Weir-Forwarded"
)

// forwardToPrimary proxies r to this node's primary process, which holds the cluster state. On an error nothing has
// been written to w.
func (p *Replicator) forwardToPrimary(w http.ResponseWriter, r *http.Request, e adminEndpoint, body []byte) error {
	f := forwardedRequest{
		Endpoint: e, Method: r.Method, Host: r.Host, Path: r.URL.Path, Query: r.URL.RawQuery,
		RequestURI: r.RequestURI, RemoteAddr: r.RemoteAddr, Client: lb.AdminClientFrom(r.Context()), Header: r.Header, Body: body,
	}
	f.LocalAddr, _ = r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	var encoded bytes.Buffer
	if err := gob.NewEncoder(&encoded).Encode(&f); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://primary"+adminPath, &encoded)
	if err != nil {
		return err
	}
	response, err := p.noKeepaliveTransport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	response.Header.Del("Connection")
	maps.Copy(w.Header(), response.Header)
	w.WriteHeader(response.StatusCode)
	var to io.Writer = w
	if response.Header.Get("Content-Type") == "text/event-stream" {
		to = flushingWriter{w}
		go p.Tasks.Do("event stream forwarding", func() { p.cancelOnDrain(ctx, cancel) })
	}
	_, _ = io.Copy(to, response.Body) // on error, the client sees a truncated response
	return nil
}

// cancelOnDrain ends a forwarded event stream when this process starts draining, as the API does for local streams. The
// client reconnects.
func (p *Replicator) cancelOnDrain(ctx context.Context, cancel func()) {
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for p.Balancer.Readiness() != lb.Draining {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
	cancel()
}

type flushingWriter struct{ http.ResponseWriter }

// Write implements io.Writer.
func (w flushingWriter) Write(b []byte) (int, error) {
	n, err := w.ResponseWriter.Write(b)
	if err == nil {
		err = http.NewResponseController(w.ResponseWriter).Flush()
	}
	return n, err
}

// serveForwarded serves an admin request forwarded by a replica, an old process still serving after an upgrade. If this
// process has become a replica too, it forwards the request again.
func (p *Replicator) serveForwarded(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == adminPathWithRoles {
		w.Header().Set(headerForwarded, "true")
	}
	var f forwardedRequest
	if err := gob.NewDecoder(r.Body).Decode(&f); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body) // read to EOF, or the server would not notice when the replica disconnects
	request := &http.Request{
		Method: f.Method, Host: f.Host, URL: &url.URL{Path: f.Path, RawQuery: f.Query}, RequestURI: f.RequestURI, RemoteAddr: f.RemoteAddr,
		Header: http.Header{}, Body: io.NopCloser(bytes.NewReader(f.Body)), ContentLength: int64(len(f.Body)),
	}
	maps.Copy(request.Header, f.Header)
	ctx := lb.WithAdminClient(r.Context(), f.Client)
	if f.LocalAddr != nil {
		ctx = context.WithValue(ctx, http.LocalAddrContextKey, f.LocalAddr)
	}
	p.adminHandler(f.Endpoint).ServeHTTP(w, request.WithContext(ctx))
}

// writeError responds in the error format of the API.
func writeError(w http.ResponseWriter, status int, code, text string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	// Fails only if the client has disconnected.
	_ = json.NewEncoder(w).Encode(map[string]any{"error": map[string]any{"status": status, "code": code, "text": text}})
}
