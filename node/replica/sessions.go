package replica

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/weir-lb/weir/lb/upstream"
)

// The bodies of the session calls.
type (
	findRequest struct {
		Zone string              `json:"zone"`
		Key  upstream.SessionKey `json:"key"`
	}
	findResponse struct {
		Session upstream.LearnedSession `json:"session"`
		Found   bool                    `json:"found"`
	}
	putRequest struct {
		Zones map[string][]upstream.LearnedSession `json:"zones"`
	}
)

// Sessions implements lb.Primary.
func (p *Process) Sessions(zone string) upstream.PrimarySessions { return remoteSessions{p, zone} }

type remoteSessions struct {
	process *Process
	zone    string
}

// Find implements upstream.PrimarySessions.
func (s remoteSessions) Find(key upstream.SessionKey, cached bool) (upstream.LearnedSession, bool) {
	p := s.process
	var found findResponse
	if p.callPrimary("/sessions/find", findRequest{s.zone, key}, &found, !cached) == primary {
		return p.Balancer.UseSession(s.zone, key) // the upgrade was rolled back meanwhile
	}
	return found.Session, found.Found
}

// Put implements upstream.PrimarySessions.
func (s remoteSessions) Put(l upstream.LearnedSession, changed bool) {
	s.process.callPrimary("/sessions/put", putRequest{map[string][]upstream.LearnedSession{s.zone: {l}}}, &struct{}{}, changed)
}

// callPrimary makes an idempotent call if there is a primary, and returns the role that this process had. With wait, it waits for one
// during a handover. If the call fails, response is unchanged and the request goes on with local state.
func (p *Process) callPrimary(path string, request, response any, wait bool) role {
	ctx := context.Background()
	r := p.currentRole(ctx, wait)
	if r == attached && p.call(ctx, path, request, response) != nil && wait {
		if r = p.currentRole(ctx, true); r == attached { // the primary may have changed during the call
			_ = p.call(ctx, path, request, response)
		}
	}
	return r
}

func (p *Process) call(ctx context.Context, path string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, primaryTimeout)
	defer cancel()
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://primary"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header["Idempotency-Key"] = nil // lets the transport retry on a keepalive connection that was closed
	result, err := p.sessions.RoundTrip(r)
	if err != nil {
		return err
	}
	defer result.Body.Close()
	if result.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, result.Status)
	}
	if body, err = io.ReadAll(result.Body); err != nil {
		return err
	}
	return json.Unmarshal(body, response)
}

// handle serves a call. A process that is no longer the primary drops the connection instead of responding, and the replica retries
// through the queue. It checks after the call, so that a write is either acknowledged or made again by the next primary.
func handle[Request, Response any](p *Process, do func(Request) Response) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		response := do(request)
		if p.currentRole(r.Context(), false) != primary {
			panic(http.ErrAbortHandler)
		}
		_ = json.NewEncoder(w).Encode(response) // the replica has timed out or exited
	}
}

func (p *Process) findSession(r findRequest) (found findResponse) {
	found.Session, found.Found = p.Balancer.UseSession(r.Zone, r.Key)
	return found
}

func (p *Process) putSessions(r putRequest) struct{} {
	p.Balancer.ImportSessions(r.Zones)
	return struct{}{}
}
