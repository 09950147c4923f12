package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"time"

	"github.com/weir-lb/weir/lb/keyval"
	"github.com/weir-lb/weir/node/control"
)

// KeyvalReplicator commits keyval changes on all nodes. The node passed to SetNode may implement it.
type KeyvalReplicator interface {
	ChangeKeyvals(ctx context.Context, w control.WriteOptions, zone string, c keyval.Change) (control.Outcome, error)
}

func keyvals(c *call) collection {
	out := collection{}
	for name, z := range c.Balancer.Keyvals() {
		if z.Conf.Stream == c.stream {
			if z.Shared {
				c.catchUp()
			}
			out[name] = entriesOf(z)
		}
	}
	return out
}

func entriesOf(z *keyval.Zone) map[string]string {
	out := map[string]string{}
	for _, p := range z.All() {
		out[p.Key] = p.Value
	}
	return out
}

// keyvalZone returns the zone named in the path. For a shared zone it first catches up with the leader.
func (c *call) keyvalZone() (*keyval.Zone, error) {
	z := c.Balancer.Keyvals()[c.pathArgs[0]]
	if z == nil || z.Conf.Stream != c.stream {
		return nil, notFound("KeyvalNotFound", "keyval")
	}
	if z.Shared {
		c.catchUp()
	}
	return z, nil
}

func getEntries(c *call) (int, any, error) {
	z, err := c.keyvalZone()
	if err != nil {
		return 0, nil, err
	}
	if !c.r.URL.Query().Has("key") {
		return http.StatusOK, entriesOf(z), nil
	}
	p, found := z.Get(c.r.URL.Query().Get("key"))
	if !found {
		return 0, nil, notFound("KeyvalKeyNotFound", "key")
	}
	control.SetETag(c.header, p.ETag())
	return http.StatusOK, map[string]string{p.Key: p.Value}, nil
}

func addEntries(c *call) (int, any, error) {
	z, list, err := c.parseEntries()
	if err != nil {
		return 0, nil, err
	}
	change := keyval.Change{Op: keyval.Add}
	for key, g := range list {
		if g == nil || g.Value == nil {
			return 0, nil, keyvalFormatError("value required")
		}
		change.Pairs = append(change.Pairs, keyval.Pair{Key: key, Value: *g.Value, Until: z.ExpiryAfter(g.ttl())})
	}
	return http.StatusCreated, nil, c.changeEntries(z, change)
}

// editEntry changes the value or TTL of an entry. A JSON null deletes it.
func editEntry(c *call) (int, any, error) {
	z, list, err := c.parseEntries()
	if err != nil {
		return 0, nil, err
	}
	if len(list) != 1 {
		return 0, nil, keyvalFormatError("only one key can be updated")
	}
	change := keyval.Change{Op: keyval.Drop}
	for key, g := range list {
		p := keyval.Pair{Key: key}
		if g != nil {
			change.Op, p.Until = keyval.Touch, z.ExpiryAfter(g.ttl())
			if g.Value != nil {
				change.Op, p.Value = keyval.Edit, *g.Value
			}
		}
		change.Pairs = []keyval.Pair{p}
	}
	return http.StatusNoContent, nil, c.changeEntries(z, change)
}

func clearEntries(c *call) (int, any, error) {
	z, err := c.keyvalZone()
	if err != nil {
		return 0, nil, err
	}
	return http.StatusNoContent, nil, c.changeEntries(z, keyval.Change{Op: keyval.Clear})
}

func keyvalFormatError(text string) error {
	return fail(http.StatusBadRequest, "KeyvalFormatError", "%s", text)
}

// entryInput is a key-value entry in a request body. A plain string is shorthand for the value.
type entryInput struct {
	Value  *string `json:"value"`
	Expire *int64  `json:"expire"` // milliseconds
}

func (g *entryInput) ttl() time.Duration {
	if g.Expire == nil {
		return 0
	}
	return time.Duration(*g.Expire) * time.Millisecond
}

// UnmarshalJSON accepts a string or an object.
func (g *entryInput) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		return json.Unmarshal(text, &g.Value)
	}
	type object entryInput
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d.Decode((*object)(g))
}

// maxExpireMS is the maximum TTL of an entry, in milliseconds: ten years.
const maxExpireMS = 10 * 365 * 24 * 3600 * 1000

// parseEntries returns the zone in the path and the entries in the body. A JSON null becomes a nil entry.
func (c *call) parseEntries() (*keyval.Zone, map[string]*entryInput, error) {
	z, err := c.keyvalZone()
	if err != nil {
		return nil, nil, err
	}
	text, err := c.jsonBody()
	if err != nil {
		return nil, nil, err
	}
	var list map[string]*entryInput
	if json.Unmarshal(text, &list) != nil {
		return nil, nil, keyvalFormatError("invalid JSON: each value must be a string, or an object with \"value\" and \"expire\"")
	}
	if len(list) == 0 {
		return nil, nil, keyvalFormatError("key required")
	}
	for _, g := range list {
		switch {
		case g == nil || g.Expire == nil:
		case z.Conf.Timeout == 0:
			return nil, nil, keyvalFormatError("timeout is not enabled for this keyval")
		case *g.Expire <= 0 || *g.Expire > maxExpireMS:
			return nil, nil, keyvalFormatError("invalid expire value")
		}
	}
	return z, list, nil
}

// changeEntries applies a change locally, or on all nodes if the zone is shared. This node has applied it on return.
func (c *call) changeEntries(z *keyval.Zone, change keyval.Change) error {
	change.IfMatch = control.IfMatch(c.r.Header)
	if len(change.IfMatch) > 0 && (change.Op == keyval.Add || change.Op == keyval.Clear) {
		return fail(http.StatusPreconditionFailed, "PreconditionFailed", "a zone has no ETag: If-Match applies to the PATCH of one key")
	}
	if !z.Shared {
		return fromKeyvalError(z.Apply(change))
	}
	// Only the key's syntax and the zone's size are checked here. The leader decides the rest.
	err := z.Check(&change)
	if errors.Is(err, keyval.ErrInvalidKey) || errors.Is(err, keyval.ErrFull) {
		return fromKeyvalError(err)
	}
	_, err = c.commitChange(func(n control.Node, opts control.WriteOptions) (control.Outcome, error) {
		replicator, ok := n.(KeyvalReplicator)
		if !ok {
			return control.Outcome{}, fail(http.StatusServiceUnavailable, "NotReady", "this node cannot share pairs")
		}
		return replicator.ChangeKeyvals(c.r.Context(), opts, c.pathArgs[0], change)
	})
	return fromKeyvalError(err)
}

// fromKeyvalError converts a keyval.ChangeError to an API error.
func fromKeyvalError(err error) error {
	r, ok := errors.AsType[keyval.ChangeError](err)
	if !ok {
		return err
	}
	switch r {
	case keyval.ErrExists:
		return fail(http.StatusConflict, "KeyvalKeyExists", "%v", r)
	case keyval.ErrNotFound:
		return fail(http.StatusNotFound, "KeyvalKeyNotFound", "%v", r)
	case keyval.ErrETagMismatch:
		return fail(http.StatusPreconditionFailed, "PreconditionFailed", "%v", r)
	case keyval.ErrSuspended:
		return fail(http.StatusServiceUnavailable, "NotReady", "%v", r)
	case keyval.ErrFull:
		return fail(http.StatusRequestEntityTooLarge, "KeyvalOutOfMemory", "%v", r)
	}
	return keyvalFormatError(r.Error())
}
