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
	"github.com/weir-lb/weir/node/control"
)

// endpoint identifies a handler of lb.Admin.
type endpoint struct {
	Metrics bool
	Base    string // base path of the API
	Write   bool
}

// forwardedRequest is a client's request as a replica passes it to the primary, encoded by gob. The field names are part of the format.
type forwardedRequest struct {
	Endpoint                  endpoint
	Method, Host, Path, Query string
	RequestURI, RemoteAddr    string
	LocalAddr                 *net.TCPAddr
	Client                    lb.AdminClient
	Header                    http.Header
	Body                      []byte
}

// API implements lb.Admin.
func (p *Process) API(base string, write bool) http.Handler {
	return p.adminHandler(endpoint{Base: base, Write: write})
}

// Metrics implements lb.Admin.
func (p *Process) Metrics() http.Handler { return p.adminHandler(endpoint{Metrics: true}) }

// Dashboard implements lb.Admin. The page has no state.
func (p *Process) Dashboard(api string) http.Handler { return p.Admin.Dashboard(api) }

// adminHandler serves an endpoint in the primary, whichever process that is at the time of the request.
func (p *Process) adminHandler(e endpoint) http.Handler {
	local := p.Admin.Metrics()
	if !e.Metrics {
		local = p.Admin.API(e.Base, e.Write)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if e.Write && r.Method != http.MethodGet && r.Method != http.MethodHead {
			p.serveWrite(w, r, e, local)
		} else if p.currentRole(r.Context(), true) != attached || p.forward(w, r, e, nil) != nil {
			local.ServeHTTP(w, r)
		}
	})
}

// serveWrite serves an API write in the primary. A replica must never change its own state: that change would be
// acknowledged and then lost.
func (p *Process) serveWrite(w http.ResponseWriter, r *http.Request, e endpoint, local http.Handler) {
	// Read the body first, so that a slow client cannot delay Demote. One byte beyond the limit lets the API refuse it.
	body, err := io.ReadAll(io.LimitReader(r.Body, control.MaxBody+1))
	if err != nil {
		writeError(w, http.StatusBadRequest, "BodyReadError", "failed to read request body")
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	switch p.beginWrite(r.Context()) {
	case primary:
		defer p.writes.Done()
		local.ServeHTTP(syncedWriter{w, p}, r)
	case attached:
		if err := p.forward(w, r, e, body); err != nil {
			writeError(w, http.StatusGatewayTimeout, string(control.OutcomeUnknown), fmt.Sprintf("outcome unknown: no response from the new process: %v", err))
		}
	default:
		w.Header().Set("Retry-After", "1")
		writeError(w, http.StatusServiceUnavailable, "NotReady", "this process was replaced in an upgrade and cannot reach the new one; retry on a new connection")
	}
}

// beginWrite waits for a primary and returns the role. As the primary, the caller must call p.writes.Done.
func (p *Process) beginWrite(ctx context.Context) role {
	p.mu.Lock()
	defer p.mu.Unlock()
	for deadline := time.Now().Add(writeTimeout); p.role == detached && p.wait(ctx, deadline); {
	}
	if p.role == primary {
		p.writes.Add(1)
	}
	return p.role
}

// syncedWriter delays the response to a write until the replicas have the change.
type syncedWriter struct {
	http.ResponseWriter
	process *Process
}

// WriteHeader implements http.ResponseWriter.
func (w syncedWriter) WriteHeader(status int) {
	w.process.Sync()
	w.ResponseWriter.WriteHeader(status)
}

// forward proxies r to the primary. On an error nothing has been written to w.
func (p *Process) forward(w http.ResponseWriter, r *http.Request, e endpoint, body []byte) error {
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
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://primary/admin", &encoded)
	if err != nil {
		return err
	}
	response, err := p.requests.RoundTrip(request)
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
		go p.cancelOnDrain(ctx, cancel)
	}
	_, _ = io.Copy(to, response.Body) // the client sees a short response
	return nil
}

// cancelOnDrain ends a forwarded event stream when this process drains, as the API ends its own. The client reconnects.
func (p *Process) cancelOnDrain(ctx context.Context, cancel func()) {
	tick := time.NewTicker(heartbeat)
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

// serveForwarded is the other side of forward. If this process has been demoted meanwhile, it forwards the request again.
func (p *Process) serveForwarded(w http.ResponseWriter, r *http.Request) {
	var f forwardedRequest
	if err := gob.NewDecoder(r.Body).Decode(&f); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_, _ = io.Copy(io.Discard, r.Body) // only after EOF does the server notice that the replica hangs up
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
	_ = json.NewEncoder(w).Encode(map[string]any{"error": map[string]any{"status": status, "code": code, "text": text}}) // fails only if the client has disconnected
}
