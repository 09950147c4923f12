package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/control"
)

// applyTimeout is how long to wait for this node to apply a committed change.
const applyTimeout = 5 * time.Second

// paramErrorCodes maps each server parameter to the error code for an invalid value.
func paramErrorCodes() map[string]string {
	return map[string]string{
		"weight": "UpstreamBadWeight", "max_conns": "UpstreamBadMaxConns", "max_fails": "UpstreamBadMaxFails", "fail_timeout": "UpstreamBadFailTimeout",
		"slow_start": "UpstreamBadSlowStart", "route": "UpstreamBadRoute", "service": "UpstreamBadService", "backup": "UpstreamConfFormatError",
		"down": "UpstreamConfFormatError", "drain": "UpstreamConfFormatError",
	}
}

// readOnlyMembers returns the members of a server that a client may send back unchanged. Of these, only "server" may be
// changed.
func readOnlyMembers() []string { return []string{"backup", "service", "parent", "host", "server"} }

// jsonBody reads the request body as JSON, whatever its Content-Type says.
func (c *call) jsonBody() ([]byte, error) {
	text, err := io.ReadAll(http.MaxBytesReader(nil, io.NopCloser(c.r.Body), control.MaxBody))
	if large := (*http.MaxBytesError)(nil); errors.As(err, &large) {
		return nil, fail(http.StatusRequestEntityTooLarge, "BodyTooLarge", "request body is larger than %d bytes", control.MaxBody)
	} else if err != nil {
		return nil, fail(http.StatusBadRequest, "BodyReadError", "failed to read request body")
	}
	if text, err = config.PlainJSON(text); err == nil && !utf8.Valid(text) {
		err = errors.New("the body is not UTF-8")
	}
	if err != nil {
		return nil, fail(http.StatusUnsupportedMediaType, "JsonError", "json error: %v", err)
	}
	return text, nil
}

// serverMembers reads the JSON object in the request body as server parameters. Numbers may be quoted.
func (c *call) serverMembers() (map[string]string, error) {
	text, err := c.jsonBody()
	if err != nil {
		return nil, err
	}
	var members map[string]any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&members); err != nil || members == nil {
		return nil, fail(http.StatusUnsupportedMediaType, "JsonError", "json error: the body is not an object")
	}
	out := map[string]string{}
	for name, v := range members {
		_, known := paramErrorCodes()[name]
		value := fmt.Sprint(v)
		switch v.(type) {
		case string, json.Number, bool:
		default:
			return nil, fail(http.StatusBadRequest, "UpstreamConfFormatError", "invalid value of parameter %q", name)
		}
		httpOnly := c.stream && (name == "route" || name == "drain")
		switch {
		case httpOnly && (v == "" || v == false), name == "id" && len(c.pathArgs) > 1 && value == c.pathArgs[1]:
		case httpOnly || !known && !slices.Contains(readOnlyMembers(), name):
			return nil, fail(http.StatusBadRequest, "UpstreamConfFormatError", "unknown parameter %q", name)
		default:
			if err := control.CheckServerText(name, value); err != nil {
				return nil, fail(http.StatusBadRequest, cmp.Or(paramErrorCodes()[name], "UpstreamBadAddress"), "%v", err)
			}
			out[name] = value
		}
	}
	return out, nil
}

// paramWords converts JSON members to the parameters of a server line.
func paramWords(members map[string]string) (list []string) {
	for name, v := range members {
		if name != "route" && name != "service" && (v == "true" || v == "false") {
			v = map[string]string{"true": "on", "false": "off"}[v]
		}
		list = append(list, name+"="+v)
	}
	slices.Sort(list)
	return list
}

// parseParameters validates each parameter separately, so that the error identifies the invalid one.
func parseParameters(u *config.Upstream, members map[string]string) (p control.Parameters, err error) {
	list := paramWords(members)
	for _, word := range list {
		name, _, _ := strings.Cut(word, "=")
		if name == "service" || name == "backup" {
			continue // validated together with the address
		}
		if _, err := u.ParseEdit([]string{word}); err != nil {
			return p, fail(http.StatusBadRequest, paramErrorCodes()[name], "%v", err)
		}
	}
	if p, err = config.ParseParams(list); err != nil {
		return p, fail(http.StatusBadRequest, "UpstreamConfFormatError", "%v", err)
	}
	return p, nil
}

// maxReason limits the length of the reason for a change, in characters.
const maxReason = 200

// writeOptions returns the request ID, author, reason and preconditions of a write.
func (c *call) writeOptions() (control.WriteOptions, error) {
	reason := c.r.URL.Query().Get("reason")
	if !utf8.ValidString(reason) || utf8.RuneCountInString(reason) > maxReason || strings.ContainsFunc(reason, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return control.WriteOptions{}, fail(http.StatusBadRequest, "BadReason", "the reason has more than %d characters, or some that cannot be shown", maxReason)
	}
	return control.WriteOptions{RequestID: control.NewRequestID(), Actor: actor(c.r), Reason: reason, IfMatch: control.IfMatch(c.r.Header), LeaderTimeout: -1}, nil
}

// requireNode returns the node set by SetNode, or a 503 error if there is none yet.
func (c *call) requireNode() (control.Node, error) {
	node := c.node.Load()
	if node == nil {
		return nil, fail(http.StatusServiceUnavailable, "NotReady", "the node has just started: ask again")
	}
	return *node, nil
}

// commitChange calls do and waits until this node has applied the change.
func (c *call) commitChange(do func(control.Node, control.WriteOptions) (control.Outcome, error)) (index uint64, err error) {
	node, err := c.requireNode()
	if err != nil {
		return 0, err
	}
	opts, err := c.writeOptions()
	if err != nil {
		return 0, err
	}
	o, err := do(node, opts)
	if err != nil {
		return 0, fromControlError(err)
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), applyTimeout)
	defer cancel()
	for wait := time.NewTicker(time.Millisecond); node.Applied() < o.Index; {
		select {
		case <-ctx.Done():
			wait.Stop()
			return 0, fail(http.StatusGatewayTimeout, "NotApplied", "the change was agreed on, and is not in force on this node yet")
		case <-wait.C:
		}
	}
	return o.Index, nil
}

// serverAfterWrite returns the response to a change that committed at index and should have resulted in want. A body
// and its ETag must describe the same state, so the server is read again. If a later change has superseded this one,
// the response is want with a tag that no If-Match can use.
func (c *call) serverAfterWrite(index uint64, want serverObject) *serverObject {
	var o *serverObject
	last, err := c.readTagged(func() error {
		u, err := c.upstreamLines()
		if err == nil {
			_, o, err = c.serverByID(u, want.ID)
		}
		return err
	})
	if err != nil || last > index {
		control.SetETag(c.header, control.StaleETag)
		return &want
	}
	return o
}

// fromControlError converts a control.Failure to an API error.
func fromControlError(err error) error {
	f, ok := errors.AsType[*control.Failure](err)
	if !ok {
		return err
	}
	switch f.Code {
	case control.Conflict:
		return fail(http.StatusConflict, "EntryExists", "%s", f.Text)
	case control.ServerNotFound:
		return fail(http.StatusNotFound, "UpstreamServerNotFound", "%s", f.Text)
	case control.UpstreamNotFound:
		return fail(http.StatusNotFound, "UpstreamNotFound", "%s", f.Text)
	case control.UpstreamStatic:
		return fail(http.StatusBadRequest, "UpstreamStatic", "%s", f.Text)
	case control.ChangeNotFound:
		return fail(http.StatusNotFound, "ChangeNotFound", "%s", f.Text)
	case control.PreconditionFailed:
		return fail(http.StatusPreconditionFailed, "PreconditionFailed", "%s: read its servers again", f.Text)
	case control.BadParameter:
		return fail(http.StatusBadRequest, "UpstreamConfFormatError", "%s", f.Text)
	}
	return fail(http.StatusServiceUnavailable, string(f.Code), "%s", f.Text)
}

func addServer(c *call) (int, any, error) {
	u, err := c.upstreamLines()
	if err != nil {
		return 0, nil, err
	}
	members, err := c.serverMembers()
	if err != nil {
		return 0, nil, err
	}
	address, given := members["server"]
	if !given {
		return 0, nil, fail(http.StatusBadRequest, "UpstreamConfFormatError", `missing "server" argument`)
	}
	for _, name := range []string{"server", "parent", "host"} {
		delete(members, name)
	}
	p, err := parseParameters(u.Config, members)
	if err != nil {
		return 0, nil, err
	}
	if members["service"] != "" { // the API has no "resolve" member
		p.Resolve = new(true)
	}
	added, err := newServer(u.Config, append([]string{address}, p.Args()...))
	if err != nil {
		return 0, nil, err
	}
	id := added.LineID(u.Config.Key())
	index, err := c.commitChange(func(n control.Node, opts control.WriteOptions) (control.Outcome, error) {
		return n.AddServer(c.r.Context(), opts, string(c.upstreamKey()), control.NewServer{Server: address, Parameters: p})
	})
	if err != nil {
		return 0, nil, err
	}
	line := added.ConfigLine()
	return http.StatusCreated, c.serverAfterWrite(index, serverObjectOf(&line, id, c.stream)), nil
}

// newServer parses and validates the line of a new server.
func newServer(u *config.Upstream, words []string) (s upstream.Server, err error) {
	line, err := u.ParseServer(words)
	switch {
	case err != nil && strings.Contains(err.Error(), `"backup`):
		return s, fail(http.StatusBadRequest, "UpstreamNoBackup", "%v", err)
	case err != nil:
		return s, fail(http.StatusBadRequest, "UpstreamBadAddress", "%v", err)
	case line.IsName() && u.Resolver == nil:
		return s, fail(http.StatusBadRequest, "UpstreamConfNoResolver", "no resolver defined to resolve %s", line.Host)
	}
	line.Resolve = line.Resolve || line.IsName()
	s, _ = upstream.NewServer(&line)
	return s, nil
}

// serverForWrite returns the server or resolved address that the path of a write refers to.
func (c *call) serverForWrite() (*lb.UpstreamStatus, *serverObject, error) {
	u, o, err := c.serverFromPath()
	if f, ok := errors.AsType[*failure](err); ok && c.stale && f.Code == "UpstreamServerNotFound" {
		err = fail(http.StatusServiceUnavailable, string(control.NoQuorum), "%v on this node, which cannot reach the leader and may be behind", f)
	}
	return u, o, err
}

func byID(id upstream.ServerID) string { return control.IDPrefix + control.HexID(id) }

func editServer(c *call) (int, any, error) {
	u, o, err := c.serverForWrite()
	if err != nil {
		return 0, nil, err
	}
	members, err := c.serverMembers()
	if err != nil {
		return 0, nil, err
	}
	if _, drains := members["drain"]; members["down"] == "false" && !drains && (!c.stream || o.draining) { // down=false also ends draining
		members["drain"] = "false"
	}
	if o.Parent != nil {
		return c.editAddress(u, o, members)
	}
	i, id := findLine(u, o.ID)
	line, edit := u.Servers[i].ConfigLine(), control.ServerEdit{}
	line.Down, line.Drain = o.Down, o.draining
	if u.AdminStates[id] != upstream.AdminNone {
		if err := replaceAdminState(o, members, &edit); err != nil {
			return 0, nil, err
		}
	}
	for _, name := range readOnlyMembers() { // clients send back what they have read
		v, given := members[name]
		switch now := o.member(name); {
		case !given || v == now:
		case name == "server":
			edit.Server = &v
		default:
			return 0, nil, fail(http.StatusBadRequest, "UpstreamConfFormatError", "parameter %q cannot be changed: add a server and remove this one", name)
		}
		delete(members, name)
	}
	if members["route"] == line.Route {
		delete(members, "route")
	}
	if edit.Parameters, err = parseParameters(u.Config, members); err != nil {
		return 0, nil, err
	}
	if len(members) == 0 && edit.Server == nil {
		return unchangedServer(c)
	}
	if err := applyEdit(u.Config, &line, &edit); err != nil {
		return 0, nil, err
	}
	next := upstream.Server{Name: line.Address, Query: config.Question{Service: line.Service}, ServerParams: line.ServerParams}
	index, err := c.commitChange(func(n control.Node, opts control.WriteOptions) (control.Outcome, error) {
		return n.EditServer(c.r.Context(), opts, string(c.upstreamKey()), byID(id), edit)
	})
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, c.serverAfterWrite(index, serverObjectOf(&line, next.LineID(u.Config.Key()), c.stream)), nil // another address or route gives another id
}

// unchangedServer responds to a PATCH that changes nothing. If-Match is still enforced.
func unchangedServer(c *call) (int, any, error) {
	status, o, err := server(c)
	if want := control.IfMatch(c.r.Header); err == nil && len(want) > 0 && !slices.Contains(want, strings.Trim(c.header.Get("ETag"), `"`)) {
		c.header.Del("ETag")
		err = fromControlError(&control.Failure{Code: control.PreconditionFailed, Text: fmt.Sprintf("upstream %q has changed since", c.pathArgs[0])})
	}
	return status, o, err
}

// applyEdit applies e to line and validates the result.
func applyEdit(u *config.Upstream, line *config.ServerLine, e *control.ServerEdit) error {
	if words := e.Args(); len(words) > 0 {
		given, err := u.ParseEdit(words)
		if err != nil {
			return fail(http.StatusBadRequest, "UpstreamConfFormatError", "%v", err)
		}
		line.Edit(&given)
	}
	if e.Server == nil {
		return nil
	}
	line.Address = *e.Server
	written := line.NonDefaultParams()
	_, err := newServer(u, append([]string{line.Address}, written.Args()...))
	return err
}

// member returns the value of a read-only member, in the form that serverMembers produces.
func (o *serverObject) member(name string) string {
	switch name {
	case "server":
		return o.Server
	case "service":
		return o.Service
	case "backup":
		return fmt.Sprint(o.Backup)
	}
	return ""
}

func removeServer(c *call) (int, any, error) {
	u, o, err := c.serverForWrite()
	if err != nil {
		return 0, nil, err
	}
	if o.Parent != nil {
		return 0, nil, fail(http.StatusBadRequest, "UpstreamServerImmutable", "server is immutable")
	}
	_, id := findLine(u, o.ID)
	_, err = c.commitChange(func(n control.Node, opts control.WriteOptions) (control.Outcome, error) {
		return n.RemoveServer(c.r.Context(), opts, string(c.upstreamKey()), byID(id))
	})
	if err != nil {
		return 0, nil, err
	}
	return servers(c)
}
