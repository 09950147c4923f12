package oidc

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/lb/request"
)

// origin is where a session began, and the only place where it is valid. It is zero in the sessions of earlier releases.
type origin struct {
	Host string `json:"host,omitempty"` // the Host header, without a default port
	// Server identifies the server block. Whoever has a cookie also chooses the Host header, and a default server accepts any.
	Server string `json:"server,omitempty"`
}

// ServerSet identifies the server blocks of a configuration.
type ServerSet struct {
	ids    map[*config.Server]string
	exists map[string]bool // by ID
}

// NewServerSet returns the set of the given servers.
func NewServerSet(servers []*config.Server) *ServerSet {
	set := &ServerSet{ids: map[*config.Server]string{}, exists: map[string]bool{}}
	for _, s := range servers {
		var parts []string
		for _, l := range s.Listens {
			parts = append(parts, l.Text)
		}
		slices.Sort(parts)
		id := hashText(fmt.Sprintf("%q %q", s.Names[0].Name, parts))[:16]
		set.ids[s] = id
		set.exists[id] = true
	}
	return set
}

// Site returns the Site of one of the servers. set is nil in a configuration without providers.
func (set *ServerSet) Site(s *config.Server) Site {
	if set == nil {
		return Site{}
	}
	return Site{id: set.ids[s], others: set.exists}
}

// Site is a server block at which users log in.
type Site struct {
	id     string
	others map[string]bool // the IDs of all servers
}

func (s *Site) originOf(r *request.Request) origin {
	return origin{Host: string(ascii.ToLower(hostOf(r))), Server: s.id}
}

// accepts reports whether a session that began at o is valid for r. A server that this configuration lacks was edited since, or is
// another node's version of this one.
func (s *Site) accepts(o *origin, r *request.Request) bool {
	if o.Host == "" && o.Server == "" {
		return true
	}
	return request.EqualFold(hostOf(r), o.Host) && (o.Server == s.id || !s.others[o.Server])
}

// hostOf returns the Host header without a default port, which proxies add and remove.
func hostOf(r *request.Request) []byte {
	return bytes.TrimSuffix(bytes.TrimSuffix(r.Header.Bytes(r.HostRaw), []byte(":443")), []byte(":80"))
}
