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
	"github.com/weir-lb/weir/node/control"
)

// The JSON members down and drain of a server show its effective state, whether it was set by a server parameter or by
// an admin state (`weir upstream down`).

// lineObject returns the API object for server line i of u.
func lineObject(u *lb.UpstreamStatus, i int) serverObject {
	line, id := u.Servers[i].ConfigLine(), u.Servers[i].LineID(u.Config.Key())
	line.Down, line.Drain = u.AdminStates[id].Apply(line.Down, line.Drain)
	return serverObjectOf(&line, id, u.Config.Stream)
}

// addressObject returns the API object for an address that parent resolves to.
func addressObject(u *lb.UpstreamStatus, parent serverObject, p *upstream.PeerStatus) serverObject {
	o := parent
	o.ID, o.Server, o.Service, o.Parent, o.Host, o.Weight, o.Backup = numericID(p.ID), p.Addr, "", &parent.ID, parent.Server, p.Weight, p.Backup
	o.Down, o.draining = u.AdminStates[p.AdminID].Apply(o.Down, o.draining)
	o.Drain = o.draining && !u.Config.Stream
	return o
}

// peerIndex returns the index in u.Pool.Peers of the peer with the given numeric ID, or -1.
func peerIndex(u *lb.UpstreamStatus, number uint64) int {
	return slices.IndexFunc(u.Pool.Peers, func(p upstream.PeerStatus) bool { return numericID(p.ID) == number })
}

// cutState removes down and drain from the members of a PATCH, and returns the state that they ask for. A request to drain
// a server that is down brings it back, unless it repeats "down".
func cutState(o *serverObject, members map[string]string) (down, drain bool, err error) {
	down, drain = o.Down && members["drain"] != "true", o.draining
	for name, flag := range map[string]*bool{"down": &down, "drain": &drain} {
		switch v, given := members[name]; {
		case v == "true" || v == "on", v == "false" || v == "off":
			*flag = v == "true" || v == "on"
		case given:
			err = fail(http.StatusBadRequest, "UpstreamConfFormatError", "invalid value of parameter %q", name)
		}
		delete(members, name)
	}
	return down, drain, err
}

// replaceAdminState prepares a PATCH of a server that has an admin state. The admin state overrides the parameters down
// and drain, so it is cleared if they ask for another state.
func replaceAdminState(o *serverObject, members map[string]string, edit *control.ServerEdit) error {
	down, drain, err := cutState(o, members)
	if err == nil && (down != o.Down || drain != o.draining) {
		members["down"], members["drain"], edit.Order = strconv.FormatBool(down), strconv.FormatBool(drain), new("none")
	}
	return err
}

// editAddress changes the admin state of a resolved address. Its other members may only be sent back unchanged.
func (c *call) editAddress(u *lb.UpstreamStatus, o *serverObject, members map[string]string) (int, any, error) {
	down, drain, err := cutState(o, members)
	if err == nil {
		err = checkUnchanged(o, members)
	}
	if err != nil {
		return 0, nil, err
	}
	if down == o.Down && drain == o.draining {
		return unchangedServer(c)
	}
	want, state := *o, "up"
	if down {
		state = "down"
	} else if drain {
		state = "drain"
	}
	want.Down, want.Drain = down, state == "drain"
	index, err := c.commitChange(func(n control.Node, opts control.WriteOptions) (control.Outcome, error) {
		return n.EditServer(c.r.Context(), opts, string(c.upstreamKey()), byID(u.Pool.Peers[peerIndex(u, o.ID)].ID), control.ServerEdit{Order: &state, Why: opts.Reason})
	})
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, c.serverAfterWrite(index, want), nil
}

// checkUnchanged refuses members that differ from those of the address o.
func checkUnchanged(o *serverObject, members map[string]string) error {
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
		v, now := members[name], ""
		if current[name] != nil {
			now = fmt.Sprint(current[name])
		}
		if v != now && v+"s" != now { // a time may lack its unit
			return fail(http.StatusBadRequest, "UpstreamServerImmutable", "server is immutable: a resolved address takes only down and drain; change %q on its parent %d", name, *o.Parent)
		}
	}
	return nil
}
