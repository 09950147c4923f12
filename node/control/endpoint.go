package control

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/node/admin"
)

// endpointFunc handles a request and returns the response body.
type endpointFunc func(*request) (any, error)

// writeEndpointFunc handles a request that commits a change.
type writeEndpointFunc func(*request, admin.WriteOptions) (admin.Result, error)

type route struct {
	method, path string
	handle       endpointFunc
}

const restorePath = "/v1/restore"

func (s *Socket) routes() []route {
	return []route{
		{"GET", "/v1/status", s.withReadConsistency(func(*request) (any, error) { return s.service.Status(), nil })},
		{"GET", "/v1/health", s.withReadConsistency(func(r *request) (any, error) { return s.service.Health(r.Context()), nil })},
		{"GET", "/v1/configuration", func(*request) (any, error) { return s.service.Configuration(), nil }},
		{"POST", "/v1/explain", s.handleExplain},
		{"GET", "/v1/activity", s.withReadConsistency(func(r *request) (any, error) { return s.service.Activity(r.Context()), nil })},
		{"GET", "/v1/traces", s.handleTraces},
		{"GET", "/v1/members", s.withReadConsistency(func(*request) (any, error) { return s.service.Members(), nil })},
		{"DELETE", "/v1/members/{node}", withWriteOptions(s.handleRemoveNode)},
		{"GET", "/v1/members/{node}/process", s.withReadConsistency(s.handleProcessStatus)},
		{"POST", "/v1/members/{node}/upgrade", s.handleUpgradeNode},
		{"GET", "/v1/upstreams", s.withRaftCatchUp(func(*request) (any, error) { return s.service.Upstreams(""), nil })},
		{"GET", "/v1/upstreams/{upstream}", s.withRaftCatchUp(s.handleGetUpstream)},
		{"POST", "/v1/upstreams/{upstream}/reset", s.handleResetOverrides},
		{"POST", "/v1/upstreams/{upstream}/servers", withWriteOptions(s.handleAddServer)},
		{"PATCH", "/v1/upstreams/{upstream}/servers/{server}", withWriteOptions(s.handleEditServer)},
		{"DELETE", "/v1/upstreams/{upstream}/servers/{server}", withWriteOptions(s.handleRemoveServer)},
		{"POST", "/v1/upstreams/{upstream}/servers/{server}/reset", s.handleResetOverrides},
		{"GET", "/v1/overrides", s.withReadConsistency(func(*request) (any, error) { return s.service.Overrides(), nil })},
		{"GET", "/v1/changes", s.withRaftCatchUp(func(*request) (any, error) { return s.service.RecentChanges(math.MaxInt), nil })},
		{"POST", "/v1/changes/{index}/undo", withWriteOptions(s.handleUndo)},
		{"GET", "/v1/requests/{request}", s.withRaftCatchUp(s.handleGetWriteResult)},
		{"GET", "/v1/keyvals", s.handleKeyvals},
		{"PATCH", "/v1/keyvals/{zone}", s.handleEditKeyval},
		{"GET", "/v1/keyval-changes", s.withRaftCatchUp(func(*request) (any, error) { return s.service.KeyvalHistory(), nil })},
		{"POST", "/v1/keyval-changes/{index}/undo", s.handleUndoKeyval},
		{"POST", "/v1/cache/purge", s.handlePurgeCache},
		{"GET", "/v1/certificates", s.withRaftCatchUp(func(*request) (any, error) { return s.service.Certificates(), nil })},
		{"PUT", "/v1/certificates/{name}", withWriteOptions(s.handleAddCertificate)},
		{"DELETE", "/v1/certificates/{name}", withWriteOptions(s.handleRemoveCertificate)},
		{"POST", "/v1/certificates/{name}/renew", withWriteOptions(s.handleRenewCertificate)},
		{"GET", "/v1/releases", s.withRaftCatchUp(func(r *request) (any, error) { return s.service.Releases(r.Context()) })},
		{"POST", "/v1/releases", s.handleStartCanaryRelease},
		{"POST", "/v1/releases/{upstream}/{action}", s.handleCanaryAction},
		{"GET", "/v1/backup", s.handleBackup},
		{"POST", restorePath, s.handleRestore},
		{"POST", "/v1/cluster/transfer", withWriteOptions(s.handleTransferLeadership)},
		{"POST", "/v1/cluster/leave", withWriteOptions(s.handleLeave)},
		{"POST", "/v1/cluster/recover", withWriteOptions(s.handleRecover)},
		{"POST", "/v1/cluster/keys/rotate", withWriteOptions(s.handleRotateKeys)},
		{"POST", "/v1/process/reload", s.handleReload},
		{"POST", "/v1/process/reopen", s.processCommandEndpoint(Process.ReopenLogs)},
		{"POST", "/v1/process/drain", s.processCommandEndpoint(Process.Drain)},
		{"POST", "/v1/process/up", s.processCommandEndpoint(Process.Undrain)},
		{"POST", "/v1/process/upgrade", s.handleUpgrade},
		{"POST", "/v1/process/dismiss", s.handleStopOldProcess},
	}
}

// withReadConsistency wraps endpoint do to honor the "consistency" query parameter. With consistency=linearizable it first
// waits until this node has applied every write that any node has acknowledged.
func (s *Socket) withReadConsistency(do endpointFunc) endpointFunc {
	return func(r *request) (any, error) {
		values, err := r.parseQuery("consistency")
		if err != nil {
			return nil, err
		}
		switch level := values.Get("consistency"); level {
		case "", "local":
		case "linearizable":
			if err := s.service.CatchUp(r.Context()); err != nil {
				return nil, err
			}
		default:
			return nil, admin.Errorf(admin.BadRequest, "invalid consistency=%q: want local or linearizable", level)
		}
		r.responseHeader.Set(headerAppliedIndex, strconv.FormatUint(s.service.AppliedIndex(), 10))
		return do(r)
	}
}

// withRaftCatchUp wraps an endpoint that reads replicated state. It applies the consistency parameter; by default the node
// catches up with the leader if there is a quorum, and otherwise marks the response as possibly stale.
func (s *Socket) withRaftCatchUp(do endpointFunc) endpointFunc {
	return func(r *request) (any, error) {
		if !r.URL.Query().Has("consistency") && !s.service.TryCatchUp(r.Context()) {
			r.responseHeader.Set(admin.HeaderStale, "true")
		}
		return s.withReadConsistency(do)(r)
	}
}

// withWriteOptions wraps a write endpoint: it passes the request's write options to do, and reports the write's request
// ID and Raft log index.
func withWriteOptions(do writeEndpointFunc) endpointFunc {
	return func(r *request) (any, error) {
		w, err := r.writeOptions()
		if err != nil {
			return nil, err
		}
		r.responseHeader.Set(headerRequestID, w.RequestID)
		result, err := do(r, w)
		if err == nil && result.Index > 0 {
			r.responseHeader.Set(headerCommitIndex, strconv.FormatUint(result.Index, 10))
		}
		result.RequestID = w.RequestID
		return result, err
	}
}

// processCommandEndpoint returns an endpoint that runs a Process command, such as a drain.
func (s *Socket) processCommandEndpoint(do func(p Process, user string) error) endpointFunc {
	return func(r *request) (any, error) {
		if _, err := r.parseQuery(); err != nil {
			return nil, err
		}
		if err := do(s.process, r.user); err != nil {
			return nil, admin.Errorf(admin.CommandFailed, "%v", err)
		}
		return struct{}{}, nil
	}
}

func (s *Socket) handleReload(r *request) (any, error) {
	if _, err := r.parseQuery(); err != nil {
		return nil, err
	}
	result, err := s.process.Reload(r.user)
	if err != nil {
		return nil, admin.Errorf(admin.CommandFailed, "%v", err)
	}
	return result, nil
}

func (s *Socket) handleExplain(r *request) (any, error) {
	q := admin.ExplainRequest{Method: http.MethodGet}
	if err := decodeJSON(r.Body, &q); err != nil {
		return nil, err
	}
	lines, err := s.service.Explain(q)
	if err != nil {
		return nil, admin.Errorf(admin.BadRequest, "%v", err)
	}
	return lines, nil
}

func (s *Socket) handleTraces(r *request) (any, error) {
	values, err := r.parseQuery(admin.TraceFilterNames()...)
	if err != nil {
		return nil, err
	}
	q, err := admin.ParseTraceQuery(values)
	if err != nil {
		return nil, err
	}
	q.Details = true
	return s.service.Requests(r.Context(), q)
}

func (s *Socket) handleGetUpstream(r *request) (any, error) {
	name := r.PathValue("upstream")
	var list []admin.Upstream
	etag, _ := s.service.ReadUpstream(r.Context(), name, func() { list = s.service.Upstreams(name) })
	if len(list) == 1 {
		admin.SetETag(r.responseHeader, etag)
		return list[0], nil
	}
	var known []string
	for _, u := range s.service.Upstreams("") {
		known = append(known, u.Name)
	}
	return nil, admin.UnknownUpstreamError(name, known)
}

func (s *Socket) handleGetWriteResult(r *request) (any, error) {
	id := r.PathValue("request")
	if err := checkRequestID(id); err != nil {
		return nil, err
	}
	if result, known := s.service.WriteResult(id); known {
		return result, nil
	}
	return nil, &admin.Error{Code: admin.NotFound, RequestID: id, Text: fmt.Sprintf("no result for request %s: it has not committed, or committed more than 10 minutes ago", id)}
}

func (s *Socket) handleAddServer(r *request, w admin.WriteOptions) (admin.Result, error) {
	var body admin.AddServerRequest
	if err := decodeJSON(r.Body, &body); err != nil {
		return admin.Result{}, err
	}
	if err := validateServer(&body.Server, &body.Parameters); err != nil {
		return admin.Result{}, err
	}
	r.successStatus = http.StatusCreated
	return s.service.AddServer(r.Context(), w, r.PathValue("upstream"), body)
}

func (s *Socket) handleEditServer(r *request, w admin.WriteOptions) (admin.Result, error) {
	var body admin.ServerEdit
	if err := decodeJSON(r.Body, &body); err != nil {
		return admin.Result{}, err
	}
	if err := validateServerEdit(&body); err != nil {
		return admin.Result{}, err
	}
	return s.service.EditServer(r.Context(), w, r.PathValue("upstream"), r.PathValue("server"), body)
}

func (s *Socket) handleRemoveServer(r *request, w admin.WriteOptions) (admin.Result, error) {
	return s.service.RemoveServer(r.Context(), w, r.PathValue("upstream"), r.PathValue("server"))
}

func (s *Socket) handleUndo(r *request, w admin.WriteOptions) (admin.Result, error) {
	index, err := strconv.ParseUint(r.PathValue("index"), 10, 64)
	if err != nil {
		return admin.Result{}, admin.Errorf(admin.BadRequest, `invalid change number %q: want an index from "weir upstream history"`, r.PathValue("index"))
	}
	return s.service.Undo(r.Context(), w, index)
}

func (s *Socket) handleResetOverrides(r *request) (any, error) {
	w, err := r.writeOptions()
	if err != nil {
		return nil, err
	}
	result, err := s.service.ResetOverrides(r.Context(), w, r.PathValue("upstream"), r.PathValue("server"))
	result.RequestID = w.RequestID
	return result, err
}

func (s *Socket) handleBackup(r *request) (any, error) {
	force := r.extractForceParam()
	if _, err := r.parseQuery(); err != nil {
		return nil, err
	}
	file, err := s.service.Backup(r.Context(), force)
	return rawBody(file), err
}

func (s *Socket) handleRestore(r *request) (any, error) {
	force := r.extractForceParam()
	w, err := r.writeOptions()
	if err != nil {
		return nil, err
	}
	file, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	result, err := s.service.Restore(r.Context(), w, file, force)
	result.RequestID = w.RequestID
	return result, err
}

func (s *Socket) handleTransferLeadership(r *request, _ admin.WriteOptions) (admin.Result, error) {
	return s.service.TransferLeadership(r.Context())
}

func (s *Socket) handleLeave(r *request, w admin.WriteOptions) (admin.Result, error) {
	return s.service.Leave(r.Context(), w)
}

func (s *Socket) handleRemoveNode(r *request, w admin.WriteOptions) (admin.Result, error) {
	return s.service.RemoveNode(r.Context(), w, r.PathValue("node"))
}

func (s *Socket) handleRecover(r *request, _ admin.WriteOptions) (admin.Result, error) {
	var body RecoverRequest
	if err := decodeJSON(r.Body, &body); err != nil {
		return admin.Result{}, err
	}
	if body.Cluster == "" {
		return admin.Result{}, admin.Errorf(admin.BadRequest, `field "cluster" is missing: want the ID of the cluster to recover`)
	}
	return admin.Result{}, s.service.Recover(body.Cluster)
}

func (s *Socket) handleRotateKeys(r *request, w admin.WriteOptions) (admin.Result, error) {
	var body RotateKeysRequest
	if err := decodeJSON(r.Body, &body); err != nil {
		return admin.Result{}, err
	}
	rings := slices.Compact(slices.Sorted(slices.Values(body.Rings)))
	for _, ring := range rings {
		if !slices.Contains(admin.KeyRingNames(), ring) {
			return admin.Result{}, &admin.Error{Code: admin.BadRequest, Text: fmt.Sprintf("unknown key ring %q", ring), Known: admin.KeyRingNames()}
		}
	}
	return s.service.RotateKeys(r.Context(), w, rings)
}

func (s *Socket) handleProcessStatus(r *request) (any, error) {
	return s.service.ProcessStatus(r.Context(), r.PathValue("node"), nil)
}

// decodeUpgrade decodes an upgrade request into body and validates options, which is part of body.
func decodeUpgrade(r *request, body any, options *admin.UpgradeOptions) error {
	if _, err := r.parseQuery(); err != nil {
		return err
	}
	if err := decodeJSON(r.Body, body); err != nil {
		return err
	}
	_, _, err := options.Durations()
	return err
}

func (s *Socket) handleUpgradeNode(r *request) (any, error) {
	var body admin.UpgradeRequest
	if err := decodeUpgrade(r, &body, &body.UpgradeOptions); err != nil {
		return nil, err
	}
	body.Actor = r.user
	return s.service.ProcessStatus(r.Context(), r.PathValue("node"), &body)
}

func (s *Socket) handleUpgrade(r *request) (any, error) {
	var body admin.UpgradeOptions
	if err := decodeUpgrade(r, &body, &body); err != nil {
		return nil, err
	}
	if body.Binary != "" && !filepath.IsAbs(body.Binary) {
		return nil, admin.Errorf(admin.BadRequest, "the path of the new binary must be absolute, got %q", body.Binary)
	}
	result, err := s.process.Upgrade(r.user, body)
	if err != nil {
		return nil, admin.Errorf(admin.CommandFailed, "%v", err)
	}
	return result, nil
}

func (s *Socket) handleStopOldProcess(r *request) (any, error) {
	var body StopOldProcessRequest
	if err := decodeJSON(r.Body, &body); err != nil {
		return nil, err
	}
	return s.processCommandEndpoint(func(p Process, user string) error { return p.StopOldProcess(user, body) })(r)
}
