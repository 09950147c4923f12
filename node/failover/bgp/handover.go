package bgp

import (
	"encoding/json"
	"net/netip"
	"os"
	"slices"
	"time"

	packet "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// Handover is a session on its way to the new process of an upgrade.
type Handover struct {
	State  []byte   // a handoverState as JSON
	Socket *os.File // nil unless the session is established
}

// handoverState is what the new process needs besides the socket.
type handoverState struct {
	Settings   connectionSettings `json:"settings"`
	Negotiated negotiated         `json:"negotiated"`
	Addresses  []netip.Addr       `json:"addresses"` // all that the old process may have announced
	Status     SessionStatus      `json:"status"`
}

// connectionSettings is the part of the configuration that cannot change without a new connection.
type connectionSettings struct {
	Neighbor     netip.AddrPort `json:"neighbor"`
	NeighborAS   uint32         `json:"neighbor_as"`
	LocalAS      uint32         `json:"local_as"`
	RouterID     netip.Addr     `json:"router_id"`
	HoldTime     time.Duration  `json:"hold_time_ns"`
	Source       netip.Addr     `json:"source"`
	TTL          uint8          `json:"ttl"`
	PasswordFile string         `json:"password_file"`
}

func (s *session) settings() connectionSettings {
	conf := s.speaker.opts.Config
	return connectionSettings{
		Neighbor:     s.neighbor.Addr,
		NeighborAS:   s.neighbor.AS,
		LocalAS:      conf.LocalAS,
		RouterID:     conf.RouterID,
		HoldTime:     conf.HoldTime,
		Source:       s.neighbor.Source,
		TTL:          s.neighbor.TTL,
		PasswordFile: s.neighbor.PasswordFile,
	}
}

// detachedConn is an established connection that no goroutine serves.
type detachedConn struct {
	socket     *os.File
	negotiated negotiated
	addrs      []netip.Addr // all that may have been announced in it
}

// Detach stops the sessions without ending their connections, and returns them for the new process of an upgrade. That has the hold
// time to adopt them. The Speaker keeps the sockets until Start resumes the sessions or Close is called.
func (s *Speaker) Detach() (list []Handover) {
	if s == nil {
		return nil
	}
	s.stop(errDetached)
	for _, session := range s.sessions {
		var h Handover
		state := handoverState{Settings: session.settings(), Status: *session.status.Load()}
		if d := session.detached; d != nil {
			h.Socket = d.socket
			state.Negotiated = d.negotiated
			state.Addresses = d.addrs
		}
		h.State, _ = json.Marshal(&state) // it has nothing that JSON cannot express
		list = append(list, h)
	}
	return list
}

// Adopt takes over the sessions of the old process of an upgrade, before Start. It ends those whose settings have changed.
func (s *Speaker) Adopt(list []Handover) {
	for _, h := range list {
		if !s.adopt(h) && h.Socket != nil {
			newSocket(h.Socket).close(cease(packet.BGP_ERROR_SUB_OTHER_CONFIGURATION_CHANGE))
		}
	}
}

func (s *Speaker) adopt(h Handover) (ok bool) {
	var state handoverState
	if s == nil || json.Unmarshal(h.State, &state) != nil {
		return false
	}
	i := slices.IndexFunc(s.sessions, func(session *session) bool { return session.settings() == state.Settings })
	if i < 0 {
		return false
	}
	session := s.sessions[i]
	session.status.Store(&state.Status)
	if h.Socket != nil {
		session.detached = &detachedConn{socket: h.Socket, negotiated: state.Negotiated, addrs: state.Addresses}
	}
	return true
}

// Commit tells the Speaker that no old process can take the sessions back. Until then, an adopted session announces only the
// addresses that the old process knows, because that one would never withdraw the others.
func (s *Speaker) Commit() {
	if s != nil {
		s.isCommitted.Store(true)
	}
}
