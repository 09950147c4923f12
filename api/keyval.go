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

// Sharer has a change of pairs agreed on by all nodes. The node that SetNode names may be one.
type Sharer interface {
	ChangePairs(ctx context.Context, w control.Write, zone string, c keyval.Change) (control.Outcome, error)
}

func keyvals(c *call) collection {
	out := collection{}
	for name, z := range c.Balancer.Keyvals() {
		if z.Conf.Stream == c.stream {
			if z.Shared {
				c.catchUp()
			}
			out[name] = pairsOf(z)
		}
	}
	return out
}

func pairsOf(z *keyval.Zone) map[string]string {
	out := map[string]string{}
	for _, p := range z.All() {
		out[p.Key] = p.Value
	}
	return out
}

// keyvalZone returns the zone that the path names, up to date if it is shared.
func (c *call) keyvalZone() (*keyval.Zone, error) {
	z := c.Balancer.Keyvals()[c.names[0]]
	if z == nil || z.Conf.Stream != c.stream {
		return nil, notFound("KeyvalNotFound", "keyval")
	}
	if z.Shared {
		c.catchUp()
	}
	return z, nil
}

func pairs(c *call) (int, any, error) {
	z, err := c.keyvalZone()
	if err != nil {
		return 0, nil, err
	}
	if !c.r.URL.Query().Has("key") {
		return http.StatusOK, pairsOf(z), nil
	}
	p, found := z.Get(c.r.URL.Query().Get("key"))
	if !found {
		return 0, nil, notFound("KeyvalKeyNotFound", "key")
	}
	control.SetETag(c.header, p.ETag())
	return http.StatusOK, map[string]string{p.Key: p.Value}, nil
}

func addPairs(c *call) (int, any, error) {
	z, list, err := c.given()
	if err != nil {
		return 0, nil, err
	}
	change := keyval.Change{Op: keyval.Add}
	for key, g := range list {
		if g == nil || g.Value == nil {
			return 0, nil, keyvalFormat("value required")
		}
		change.Pairs = append(change.Pairs, keyval.Pair{Key: key, Value: *g.Value, Until: z.Lasting(g.life())})
	}
	return http.StatusCreated, nil, c.changePairs(z, change)
}

// editPair changes a value, or how long the pair stays; null removes it.
func editPair(c *call) (int, any, error) {
	z, list, err := c.given()
	if err != nil {
		return 0, nil, err
	}
	if len(list) != 1 {
		return 0, nil, keyvalFormat("only one key can be updated")
	}
	change := keyval.Change{Op: keyval.Drop}
	for key, g := range list {
		p := keyval.Pair{Key: key}
		if g != nil {
			change.Op, p.Until = keyval.Touch, z.Lasting(g.life())
			if g.Value != nil {
				change.Op, p.Value = keyval.Edit, *g.Value
			}
		}
		change.Pairs = []keyval.Pair{p}
	}
	return http.StatusNoContent, nil, c.changePairs(z, change)
}

func clearPairs(c *call) (int, any, error) {
	z, err := c.keyvalZone()
	if err != nil {
		return 0, nil, err
	}
	return http.StatusNoContent, nil, c.changePairs(z, keyval.Change{Op: keyval.Clear})
}

func keyvalFormat(text string) error {
	return fail(http.StatusBadRequest, "KeyvalFormatError", "%s", text)
}

// given is what a client says of a key: a text alone is its value.
type given struct {
	Value  *string `json:"value"`
	Expire *int64  `json:"expire"` // milliseconds
}

func (g *given) life() time.Duration {
	if g.Expire == nil {
		return 0
	}
	return time.Duration(*g.Expire) * time.Millisecond
}

// UnmarshalJSON reads a text or an object.
func (g *given) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		return json.Unmarshal(text, &g.Value)
	}
	type object given
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d.Decode((*object)(g))
}

// most is how long a pair may stay, in milliseconds: ten years.
const most = 10 * 365 * 24 * 3600 * 1000

// given reads the pairs in the body; nil stands for null.
func (c *call) given() (*keyval.Zone, map[string]*given, error) {
	z, err := c.keyvalZone()
	if err != nil {
		return nil, nil, err
	}
	text, err := c.jsonBody()
	if err != nil {
		return nil, nil, err
	}
	var list map[string]*given
	if json.Unmarshal(text, &list) != nil {
		return nil, nil, keyvalFormat("invalid JSON: each value must be a string, or an object with \"value\" and \"expire\"")
	}
	if len(list) == 0 {
		return nil, nil, keyvalFormat("key required")
	}
	for _, g := range list {
		switch {
		case g == nil || g.Expire == nil:
		case z.Conf.Timeout == 0:
			return nil, nil, keyvalFormat("timeout is not enabled for this keyval")
		case *g.Expire <= 0 || *g.Expire > most:
			return nil, nil, keyvalFormat("invalid expire value")
		}
	}
	return z, list, nil
}

// changePairs makes a change here, or on all nodes; it is in force here when it returns.
func (c *call) changePairs(z *keyval.Zone, change keyval.Change) error {
	change.IfMatch = control.IfMatch(c.r.Header)
	if len(change.IfMatch) > 0 && (change.Op == keyval.Add || change.Op == keyval.Clear) {
		return fail(http.StatusPreconditionFailed, "PreconditionFailed", "a zone has no ETag: If-Match applies to the PATCH of one key")
	}
	if !z.Shared {
		return refusalOf(z.Apply(change))
	}
	// Only the key's syntax and the zone's size are checked here. The leader decides the rest.
	err := z.Check(&change)
	if errors.Is(err, keyval.BadKey) || errors.Is(err, keyval.Full) {
		return refusalOf(err)
	}
	_, err = c.change(func(n control.Node, by control.Write) (control.Outcome, error) {
		sharer, ok := n.(Sharer)
		if !ok {
			return control.Outcome{}, fail(http.StatusServiceUnavailable, "NotReady", "this node cannot share pairs")
		}
		return sharer.ChangePairs(c.r.Context(), by, c.names[0], change)
	})
	return refusalOf(err)
}

// refusalOf makes a failure of the contract of a refusal.
func refusalOf(err error) error {
	r, ok := errors.AsType[keyval.Refusal](err)
	if !ok {
		return err
	}
	switch r {
	case keyval.Exists:
		return fail(http.StatusConflict, "KeyvalKeyExists", "%v", r)
	case keyval.Missing:
		return fail(http.StatusNotFound, "KeyvalKeyNotFound", "%v", r)
	case keyval.Outdated:
		return fail(http.StatusPreconditionFailed, "PreconditionFailed", "%v", r)
	case keyval.Suspended:
		return fail(http.StatusServiceUnavailable, "NotReady", "%v", r)
	case keyval.Full:
		return fail(http.StatusRequestEntityTooLarge, "KeyvalOutOfMemory", "%v", r)
	}
	return keyvalFormat(r.Error())
}
