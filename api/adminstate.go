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

// The members down and drain of a server object show the state in effect, whether a parameter of the line or an admin
// state (`weir upstream down`) has set it.

// lineObject returns the object of line i of u.
func lineObject(u *lb.UpstreamStatus, i int) serverObject {
	line, id := u.Servers[i].Written(), u.Servers[i].LineID(u.Config.Key())
	line.Down, line.Drain = u.Orders[id].Apply(line.Down, line.Drain)
	return serverObjectOf(&line, id, u.Config.Stream)
}

// addressObject returns the object of an address that the line of parent resolves to.
func addressObject(u *lb.UpstreamStatus, parent serverObject, p *upstream.PeerStatus) serverObject {
	o := parent
	o.ID, o.Server, o.Service, o.Parent, o.Host, o.Weight, o.Backup = numberOf(p.ID), p.Addr, "", &parent.ID, parent.Server, p.Weight, p.Backup
	o.Down, o.draining = u.Orders[p.AdminID].Apply(o.Down, o.draining)
	o.Drain = o.draining && !u.Config.Stream
	return o
}

// peerIndex returns the position in u.Pool.Peers of the peer with a number, or -1.
func peerIndex(u *lb.UpstreamStatus, number uint64) int {
	return slices.IndexFunc(u.Pool.Peers, func(p upstream.PeerStatus) bool { return numberOf(p.ID) == number })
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

// replaceAdminState prepares a PATCH of a line that has an admin state. That outranks the parameters down and drain, so it
// is removed if they ask for another state.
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
	index, err := c.change(func(n control.Node, by control.Write) (control.Outcome, error) {
		return n.EditServer(c.r.Context(), by, string(c.key()), byID(u.Pool.Peers[peerIndex(u, o.ID)].ID), control.ServerEdit{Order: &state, Why: by.Why})
	})
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, c.written(index, want), nil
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
