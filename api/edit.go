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

// applyTime is how long to wait until this node does what was agreed on.
const applyTime = 5 * time.Second

// codes are the failures of wrong parameters.
func codes() map[string]string {
	return map[string]string{
		"weight": "UpstreamBadWeight", "max_conns": "UpstreamBadMaxConns", "max_fails": "UpstreamBadMaxFails", "fail_timeout": "UpstreamBadFailTimeout",
		"slow_start": "UpstreamBadSlowStart", "route": "UpstreamBadRoute", "service": "UpstreamBadService", "backup": "UpstreamConfFormatError",
		"down": "UpstreamConfFormatError", "drain": "UpstreamConfFormatError",
	}
}

// fixed are the members of an object that a client may send back as they are; of them it may change the address alone.
func fixed() []string { return []string{"backup", "service", "parent", "host", "server"} }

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

// body reads the members of the object in the request's body as the values of server parameters. Numbers may stand in
// quotes.
func (c *call) body() (map[string]string, error) {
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
		_, known := codes()[name]
		value := fmt.Sprint(v)
		switch v.(type) {
		case string, json.Number, bool:
		default:
			return nil, fail(http.StatusBadRequest, "UpstreamConfFormatError", "invalid value of parameter %q", name)
		}
		httpOnly := c.stream && (name == "route" || name == "drain")
		switch {
		case httpOnly && (v == "" || v == false), name == "id" && len(c.names) > 1 && value == c.names[1]:
		case httpOnly || !known && !slices.Contains(fixed(), name):
			return nil, fail(http.StatusBadRequest, "UpstreamConfFormatError", "unknown parameter %q", name)
		default:
			if err := control.CheckServerText(name, value); err != nil {
				return nil, fail(http.StatusBadRequest, cmp.Or(codes()[name], "UpstreamBadAddress"), "%v", err)
			}
			out[name] = value
		}
	}
	return out, nil
}

// words makes the parameters of a server line of members.
func words(members map[string]string) (list []string) {
	for name, v := range members {
		if name != "route" && name != "service" && (v == "true" || v == "false") {
			v = map[string]string{"true": "on", "false": "off"}[v]
		}
		list = append(list, name+"="+v)
	}
	slices.Sort(list)
	return list
}

// parameters checks each parameter by itself, so that the failure names the one that is wrong.
func parameters(u *config.Upstream, members map[string]string) (p control.Parameters, err error) {
	list := words(members)
	for _, word := range list {
		name, _, _ := strings.Cut(word, "=")
		if name == "service" || name == "backup" {
			continue // they are checked with the address
		}
		if _, err := u.ParseEdit([]string{word}); err != nil {
			return p, fail(http.StatusBadRequest, codes()[name], "%v", err)
		}
	}
	if p, err = config.ParseParams(list); err != nil {
		return p, fail(http.StatusBadRequest, "UpstreamConfFormatError", "%v", err)
	}
	return p, nil
}

// maxReason bounds the reason of a change, in characters.
const maxReason = 200

// write names a change, who wants it, and why.
func (c *call) write() (control.Write, error) {
	why := c.r.URL.Query().Get("reason")
	if !utf8.ValidString(why) || utf8.RuneCountInString(why) > maxReason || strings.ContainsFunc(why, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return control.Write{}, fail(http.StatusBadRequest, "BadReason", "the reason has more than %d characters, or some that cannot be shown", maxReason)
	}
	return control.Write{Request: control.NewRequest(), Actor: actor(c.r), Why: why, If: control.IfMatch(c.r.Header), Patience: -1}, nil
}

// hand returns who makes changes, and knows the other nodes.
func (c *call) hand() (control.Node, error) {
	node := c.node.Load()
	if node == nil {
		return nil, fail(http.StatusServiceUnavailable, "NotReady", "the node has just started: ask again")
	}
	return *node, nil
}

// change has a change made, and waits until it is in force here.
func (c *call) change(do func(control.Node, control.Write) (control.Outcome, error)) (index uint64, err error) {
	node, err := c.hand()
	if err != nil {
		return 0, err
	}
	by, err := c.write()
	if err != nil {
		return 0, err
	}
	o, err := do(node, by)
	if err != nil {
		return 0, told(err)
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), applyTime)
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

// written returns the response to a change that was committed at index and should have resulted in want. A body and
// its ETag must describe the same state, so the server is read again; if a later change has overtaken this one, the
// response is want with a tag that no If-Match can use.
func (c *call) written(index uint64, want serverObject) *serverObject {
	var o *serverObject
	last, err := c.readTagged(func() error {
		u, err := c.named()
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

// told makes a failure of the contract of one of the control socket.
func told(err error) error {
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
	case control.Outdated:
		return fail(http.StatusPreconditionFailed, "PreconditionFailed", "%s: read its servers again", f.Text)
	case control.BadParameter:
		return fail(http.StatusBadRequest, "UpstreamConfFormatError", "%s", f.Text)
	}
	return fail(http.StatusServiceUnavailable, string(f.Code), "%s", f.Text)
}

func addServer(c *call) (int, any, error) {
	u, err := c.named()
	if err != nil {
		return 0, nil, err
	}
	members, err := c.body()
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
	p, err := parameters(u.Config, members)
	if err != nil {
		return 0, nil, err
	}
	if members["service"] != "" { // the API has no member for it
		p.Resolve = new(true)
	}
	added, err := newServer(u.Config, append([]string{address}, p.Words()...))
	if err != nil {
		return 0, nil, err
	}
	id := added.LineID(u.Config.Key())
	index, err := c.change(func(n control.Node, by control.Write) (control.Outcome, error) {
		return n.AddServer(c.r.Context(), by, string(c.key()), control.NewServer{Server: address, Parameters: p})
	})
	if err != nil {
		return 0, nil, err
	}
	line := added.Written()
	return http.StatusCreated, c.written(index, serverObjectOf(&line, id, c.stream)), nil
}

// newServer tells what is wrong with the line of a new server.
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

// changeable returns the server or resolved address that the path of a write names.
func (c *call) changeable() (*lb.UpstreamStatus, *serverObject, error) {
	u, o, err := c.serverNamed()
	if f, ok := errors.AsType[*failure](err); ok && c.stale && f.Code == "UpstreamServerNotFound" {
		err = fail(http.StatusServiceUnavailable, string(control.NoQuorum), "%v on this node, which cannot reach the leader and may be behind", f)
	}
	return u, o, err
}

func byID(id upstream.ServerID) string { return control.ByID + control.HexID(id) }

func editServer(c *call) (int, any, error) {
	u, o, err := c.changeable()
	if err != nil {
		return 0, nil, err
	}
	members, err := c.body()
	if err != nil {
		return 0, nil, err
	}
	if _, drains := members["drain"]; members["down"] == "false" && !drains && (!c.stream || o.draining) { // which ends draining, too
		members["drain"] = "false"
	}
	if o.Parent != nil {
		return c.editAddress(u, o, members)
	}
	i, id := lineOf(u, o.ID)
	line, edit := u.Servers[i].Written(), control.ServerEdit{}
	line.Down, line.Drain = o.Down, o.draining
	if u.Orders[id] != upstream.OrderNone {
		if err := replaceAdminState(o, members, &edit); err != nil {
			return 0, nil, err
		}
	}
	for _, name := range fixed() { // clients send back what they have read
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
	if edit.Parameters, err = parameters(u.Config, members); err != nil {
		return 0, nil, err
	}
	if len(members) == 0 && edit.Server == nil {
		return unchangedServer(c)
	}
	if err := edited(u.Config, &line, &edit); err != nil {
		return 0, nil, err
	}
	next := upstream.Server{Name: line.Address, Question: config.Question{Service: line.Service}, ServerParams: line.ServerParams}
	index, err := c.change(func(n control.Node, by control.Write) (control.Outcome, error) {
		return n.EditServer(c.r.Context(), by, string(c.key()), byID(id), edit)
	})
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, c.written(index, serverObjectOf(&line, next.LineID(u.Config.Key()), c.stream)), nil // another address or route gives another id
}

// unchangedServer answers a PATCH that changes nothing. Its If-Match still counts.
func unchangedServer(c *call) (int, any, error) {
	status, o, err := server(c)
	if want := control.IfMatch(c.r.Header); err == nil && len(want) > 0 && !slices.Contains(want, strings.Trim(c.header.Get("ETag"), `"`)) {
		c.header.Del("ETag")
		err = told(&control.Failure{Code: control.Outdated, Text: fmt.Sprintf("upstream %q has changed since", c.names[0])})
	}
	return status, o, err
}

// edited makes a change of a line, or tells what is wrong with it.
func edited(u *config.Upstream, line *config.ServerLine, e *control.ServerEdit) error {
	if words := e.Words(); len(words) > 0 {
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
	written := line.Written()
	_, err := newServer(u, append([]string{line.Address}, written.Words()...))
	return err
}

// member is the value of a member that clients send back, as body reads it.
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
	u, o, err := c.changeable()
	if err != nil {
		return 0, nil, err
	}
	if o.Parent != nil {
		return 0, nil, fail(http.StatusBadRequest, "UpstreamServerImmutable", "server is immutable")
	}
	_, id := lineOf(u, o.ID)
	_, err = c.change(func(n control.Node, by control.Write) (control.Outcome, error) {
		return n.RemoveServer(c.r.Context(), by, string(c.key()), byID(id))
	})
	if err != nil {
		return 0, nil, err
	}
	return servers(c)
}
