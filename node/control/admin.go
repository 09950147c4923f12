package control

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"strconv"
)

// Admin is the part of a node that only the control socket exposes, never the API. Its methods are safe for concurrent use.
type Admin interface {
	// Configuration identifies the active configuration.
	Configuration() Configuration
	// Explain returns the steps that a request would take, without sending or counting it.
	Explain(q ExplainRequest) ([]string, error)
	// Overrides returns the runtime changes of servers, compared with the active configuration.
	Overrides() []Override
	// Reset removes the overrides of an upstream, or of one server or address if server is not empty.
	Reset(ctx context.Context, w WriteOptions, upstream, server string) (ResetOutcome, error)
	// Backup returns a backup file with every change acknowledged before the call. Without a quorum it fails, unless allowStale.
	Backup(ctx context.Context, allowStale bool) ([]byte, error)
	// Restore replaces the runtime state with a backup file. A backup from a cluster with another name requires force.
	Restore(ctx context.Context, w WriteOptions, file []byte, force bool) (RestoreOutcome, error)
}

// Configuration identifies the configuration that a node runs.
type Configuration struct {
	File    string `json:"file"`
	Digest  string `json:"digest"` // hash of the text of all configuration files
	PIDFile string `json:"pid_file,omitempty"`
}

// ExplainRequest describes the HTTP request that Admin.Explain traces.
type ExplainRequest struct {
	Method string     `json:"method"`
	URL    string     `json:"url"`
	Header []string   `json:"headers,omitempty"` // "Name: value"
	Client netip.Addr `json:"client,omitzero"`
}

// RestoreOutcome is the result of Admin.Restore.
type RestoreOutcome struct {
	Outcome
	Warnings []string `json:"warnings,omitempty"`
	Previous string   `json:"previous_state,omitempty"` // path of a backup of the state that was replaced
}

// MaxBackup is the maximum size of a backup file, in bytes.
const MaxBackup = 1 << 30

const restorePath = "/v1/restore"

// rawBody is a request or response body that is sent as it is, not as JSON.
type rawBody []byte

// IsUnsupported reports whether err means that the running weir is too old to support the request.
func IsUnsupported(err error) bool {
	f, ok := errors.AsType[*Failure](err)
	return ok && f.Code == NotFound
}

func (s *Socket) adminRoutes() []route {
	if s.o.Admin == nil {
		return nil
	}
	return []route{
		{"GET", "/v1/configuration", s.configuration},
		{"POST", "/v1/explain", s.explain},
		{"GET", "/v1/overrides", s.overrides},
		{"POST", "/v1/upstreams/{upstream}/reset", s.reset},
		{"POST", "/v1/upstreams/{upstream}/servers/{server}/reset", s.reset},
		{"GET", "/v1/backup", s.backup},
		{"POST", restorePath, s.restore},
	}
}

func (s *Socket) configuration(http.ResponseWriter, *http.Request) (int, any, error) {
	return http.StatusOK, s.o.Admin.Configuration(), nil
}

func (s *Socket) explain(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	q := ExplainRequest{Method: http.MethodGet}
	if err := decode(r.Body, &q); err != nil {
		return 0, nil, err
	}
	lines, err := s.o.Admin.Explain(q)
	if err != nil {
		return 0, nil, &Failure{Code: BadRequest, Text: err.Error()}
	}
	return http.StatusOK, lines, nil
}

func (s *Socket) overrides(w http.ResponseWriter, r *http.Request) (int, any, error) {
	if err := s.prepareRead(w, r); err != nil {
		return 0, nil, err
	}
	return http.StatusOK, s.o.Admin.Overrides(), nil
}

func (s *Socket) reset(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	opts, err := parseWriteOptions(r)
	if err != nil {
		return 0, nil, err
	}
	result, err := s.o.Admin.Reset(r.Context(), opts, r.PathValue("upstream"), r.PathValue("server"))
	result.Request = opts.RequestID
	return http.StatusOK, result, err
}

// cutForce removes the query parameter force from a request and reports whether it was true.
func cutForce(r *http.Request) bool {
	values := r.URL.Query()
	force, err := strconv.ParseBool(values.Get("force"))
	if err == nil { // any other value is later rejected as an unknown parameter
		values.Del("force")
		r.URL.RawQuery = values.Encode()
	}
	return force
}

func (s *Socket) backup(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	force := cutForce(r)
	if _, err := parseQuery(r); err != nil {
		return 0, nil, err
	}
	file, err := s.o.Admin.Backup(r.Context(), force)
	return http.StatusOK, rawBody(file), err
}

func (s *Socket) restore(_ http.ResponseWriter, r *http.Request) (int, any, error) {
	force := cutForce(r)
	opts, err := parseWriteOptions(r)
	if err != nil {
		return 0, nil, err
	}
	file, err := io.ReadAll(r.Body)
	if err != nil {
		return 0, nil, err
	}
	result, err := s.o.Admin.Restore(r.Context(), opts, file, force)
	result.Request = opts.RequestID
	return http.StatusOK, result, err
}

// Configuration identifies the configuration that the node runs.
func (c *Client) Configuration(ctx context.Context) (conf Configuration, err error) {
	_, err = c.do(ctx, http.MethodGet, "/v1/configuration", nil, &conf)
	return conf, err
}

// Explain returns the steps that a request would take.
func (c *Client) Explain(ctx context.Context, q ExplainRequest) (lines []string, err error) {
	_, err = c.do(ctx, http.MethodPost, "/v1/explain", q, &lines)
	return lines, err
}

// Overrides returns the runtime changes of servers.
func (c *Client) Overrides(ctx context.Context) (list []Override, err error) {
	err = c.get(ctx, "/v1/overrides", &list)
	return list, err
}

// Reset removes the overrides of an upstream, or of one server or address if server is not empty.
func (c *Client) Reset(ctx context.Context, upstream, server string) (result ResetOutcome, err error) {
	path := "/v1/upstreams/" + url.PathEscape(upstream)
	if server != "" {
		path += "/servers/" + url.PathEscape(server)
	}
	err = c.writeInto(ctx, http.MethodPost, path+"/reset", nil, &result)
	return result, err
}

// Backup returns a backup file. With force it succeeds even without a quorum.
func (c *Client) Backup(ctx context.Context, force bool) ([]byte, error) {
	var file rawBody
	_, err := c.do(ctx, http.MethodGet, "/v1/backup?force="+strconv.FormatBool(force), nil, &file)
	return file, err
}

// Restore replaces the runtime state with a backup file. With force it accepts a backup from a cluster with another
// name.
func (c *Client) Restore(ctx context.Context, file []byte, force bool) (result RestoreOutcome, err error) {
	err = c.writeInto(ctx, http.MethodPost, restorePath+"?force="+strconv.FormatBool(force), rawBody(file), &result)
	return result, err
}
