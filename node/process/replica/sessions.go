package replica

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"

	"github.com/weir-lb/weir/lb/sticky"
)

// Request and response bodies of the calls by which a replica reads and writes sticky sessions in the primary process.
type (
	findSessionRequest struct {
		Zone string            `json:"zone"`
		Key  sticky.SessionKey `json:"key"`
	}
	findSessionResponse struct {
		Session sticky.Session `json:"session"`
		Found   bool           `json:"found"`
	}
	putSessionsRequest struct {
		Zones     map[string][]sticky.Session `json:"zones"`
		Replicate bool                        `json:"replicate,omitempty"` // a response waits until another node has the sessions
	}
)

// Sessions implements lb.PrimaryProcess.
func (p *Replicator) Sessions(zone string) sticky.PrimaryTable {
	return primarySessionStore{p, zone}
}

type primarySessionStore struct {
	replicator *Replicator
	zone       string
}

// Find implements sticky.PrimaryTable.
func (s primarySessionStore) Find(key sticky.SessionKey, cached bool) (sticky.Session, bool) {
	p := s.replicator
	var found findSessionResponse
	if p.callPrimary("/sessions/find", findSessionRequest{s.zone, key}, &found, !cached) == rolePrimary {
		return p.Balancer.FindAndTouchSession(s.zone, key) // this process is the primary again after a rollback, so use the local table
	}
	return found.Session, found.Found
}

// Put implements sticky.PrimaryTable.
func (s primarySessionStore) Put(l sticky.Session, changed bool) {
	request := putSessionsRequest{Zones: map[string][]sticky.Session{s.zone: {l}}, Replicate: changed}
	s.replicator.callPrimary("/sessions/put", request, &struct{}{}, changed)
}

// callPrimary makes an idempotent call to the primary process, if there is one, and returns this process's role at the
// time. If wait is set, it waits for the next primary during a handover. If the call fails, response is unchanged and
// the caller continues with local state.
func (p *Replicator) callPrimary(path string, request, response any, wait bool) processRole {
	ctx := context.Background()
	r := p.currentRole(ctx, wait)
	if r == roleConnectedReplica && p.postToPrimary(ctx, path, request, response) != nil && wait {
		r = p.currentRole(ctx, true)
		if r == roleConnectedReplica { // retry once, in case another process became the primary during the call
			_ = p.postToPrimary(ctx, path, request, response)
		}
	}
	return r
}

func (p *Replicator) postToPrimary(ctx context.Context, path string, request, response any) error {
	ctx, cancel := context.WithTimeout(ctx, primaryResponseTimeout)
	defer cancel()
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://primary"+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	r.Header["Idempotency-Key"] = nil // marks the request as idempotent, so that net/http retries it if the keepalive connection was closed
	result, err := p.keepaliveTransport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer result.Body.Close()
	if result.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", path, result.Status)
	}
	body, err = io.ReadAll(result.Body)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, response)
}

// jsonHandler returns the handler for a replica's call to the primary process. A process that is no longer the primary
// drops the connection instead of responding, and the replica retries through the ConnQueue. The role is checked after
// do has run, so that a write is either acknowledged or repeated on the next primary.
func jsonHandler[Request, Response any](p *Replicator, do func(Request) Response) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var request Request
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		response := do(request)
		if p.currentRole(r.Context(), false) != rolePrimary {
			panic(http.ErrAbortHandler)
		}
		_ = json.NewEncoder(w).Encode(response) // an error means that the replica has timed out or exited
	}
}

func (p *Replicator) findSession(r findSessionRequest) (found findSessionResponse) {
	found.Session, found.Found = p.Balancer.FindAndTouchSession(r.Zone, r.Key)
	return found
}

func (p *Replicator) putSessions(r putSessionsRequest) struct{} {
	p.Balancer.ImportSessions(r.Zones)
	if r.Replicate {
		for zone, list := range r.Zones {
			for _, session := range list {
				p.Balancer.ReplicateSession(zone, session.Key)
			}
		}
	}
	return struct{}{}
}
