package api

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/upstream"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// In API responses, a server's "down" and "drain" fields show its effective state, whether that comes from a parameter
// on its server line or from an operator command (`weir upstream down`).

// serverLineObject returns the API object for server line i of u.
func serverLineObject(u *lb.UpstreamStatus, i int) serverObject {
	line := u.Servers[i].ConfigLine()
	id := u.Servers[i].LineID(u.Config.Key())
	line.Down, line.Drain = u.AdminStates[id].Apply(line.Down, line.Drain)
	return serverObjectOf(&line, id, u.Config.Stream)
}

// resolvedAddressObject returns the API object for an address that parent resolves to.
func resolvedAddressObject(u *lb.UpstreamStatus, parent serverObject, p *upstream.PeerStatus) serverObject {
	o := parent
	o.Service = ""
	o.Parent = &parent.ID
	o.ID = servers.PlusID(p.ID)
	o.Host = parent.Server
	o.Server = p.Addr
	o.Weight = p.Weight
	o.Backup = p.Backup
	o.Down, o.draining = u.AdminStates[p.AdminStateKey].Apply(o.Down, o.draining)
	o.Drain = o.draining && !u.Config.Stream
	return o
}

// peerIndexByID returns the index in u.Pool.Peers of the peer with the given numeric ID, or -1.
func peerIndexByID(u *lb.UpstreamStatus, number uint64) int {
	return slices.IndexFunc(u.Pool.Peers, func(p upstream.PeerStatus) bool { return servers.PlusID(p.ID) == number })
}

// extractDownAndDrain removes "down" and "drain" from members, the JSON fields of a PATCH, and returns the state that
// they request for server o. Draining a server that is down clears down, unless the request also sets "down".
func extractDownAndDrain(o *serverObject, members map[string]string) (down, drain bool, err error) {
	down = o.Down && members["drain"] != "true"
	drain = o.draining
	for name, flag := range map[string]*bool{"down": &down, "drain": &drain} {
		switch v, given := members[name]; {
		case v == "true" || v == "on", v == "false" || v == "off":
			*flag = v == "true" || v == "on"
		case given:
			err = serverParamError("invalid value of parameter %q", name)
		}
		delete(members, name)
	}
	return down, drain, err
}

// clearAdminStateIfEdited makes edit clear server o's admin state (set by `weir upstream down`, for example) if the
// PATCH changes "down" or "drain". Otherwise the admin state would override the new values.
func clearAdminStateIfEdited(o *serverObject, members map[string]string, edit *servers.ServerEdit) error {
	down, drain, err := extractDownAndDrain(o, members)
	if err == nil && (down != o.Down || drain != o.draining) {
		members["down"] = strconv.FormatBool(down)
		members["drain"] = strconv.FormatBool(drain)
		edit.AdminState = new("none")
	}
	return err
}

// editResolvedAddress handles a PATCH of an address that a server's name resolved to. Only "down" and "drain" may
// change; other JSON members must keep their values.
func (c *apiCall) editResolvedAddress(u *lb.UpstreamStatus, o *serverObject, members map[string]string) (any, error) {
	down, drain, err := extractDownAndDrain(o, members)
	if err == nil {
		err = rejectResolvedAddrChanges(o, members)
	}
	if err != nil {
		return nil, err
	}
	if down == o.Down && drain == o.draining {
		return handleNoOpServerPatch(c)
	}
	want := *o
	state := "up"
	if down {
		state = "down"
	} else if drain {
		state = "drain"
	}
	want.Down = down
	want.Drain = state == "drain"
	index, err := c.commitChange(func(w admin.WriteOptions) (admin.Result, error) {
		return c.admin.Servers.EditServer(c.r.Context(), w, string(c.upstreamKey()),
			serverRefByID(u.Pool.Peers[peerIndexByID(u, o.ID)].ID), servers.ServerEdit{AdminState: &state, Reason: w.Reason})
	})
	if err != nil {
		return nil, err
	}
	return c.readServerAfterWrite(index, want), nil
}

// rejectResolvedAddrChanges returns an error if a field of the PATCH body (members) differs from its current value in o,
// an address that a server's name resolved to.
func rejectResolvedAddrChanges(o *serverObject, members map[string]string) error {
	text, err := json.Marshal(o)
	if err != nil {
		return err
	}
	var current map[string]any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&current); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		v := members[name]
		now := ""
		if current[name] != nil {
			now = fmt.Sprint(current[name])
		}
		if v != now && v+"s" != now { // a duration may be sent without its "s" suffix
			return errorf(http.StatusBadRequest, "UpstreamServerImmutable",
				"server is immutable: only \"down\" and \"drain\" can be set on a resolved address; change %q on its parent server %d",
				name, *o.Parent)
		}
	}
	return nil
}
