package variable

import (
	"net/netip"
	"slices"

	"github.com/weir-lb/weir/config"
)

// ClientAddrSource is implemented by a Source that has a client address.
type ClientAddrSource interface {
	// ClientAddr returns the client's address, which is invalid for unix sockets.
	ClientAddr() netip.Addr
	// ForwardedFor returns all X-Forwarded-For headers joined by commas, or nil if there are none.
	ForwardedFor() []byte
}

// Geo is a compiled geo block: a variable whose value depends on an IP address.
type Geo struct {
	conf            *config.Geo
	nameConflictErr error     // set if the variable's name is already taken; Compile returns it
	addrTemplate    *Template // nil means the client's address
	ranges          []addrRange
	defaultValue    []byte
}

// addrRange maps a range of addresses to a value. The ranges of a Geo are sorted and disjoint.
type addrRange struct {
	low, high netip.Addr
	value     []byte
}

// NewGeo declares the variable of a geo block. Compile must be called before the variable is read.
func NewGeo(t *Table, conf *config.Geo) *Geo {
	g := &Geo{conf: conf, defaultValue: []byte(conf.Default)}
	g.nameConflictErr = t.addMappedVariable(conf.Name, g.get, conf.Volatile)
	return g
}

// Compile resolves the source variable and builds the lookup table.
func (g *Geo) Compile(t *Table) (err error) {
	if g.nameConflictErr != nil {
		return g.conf.Pos.Errorf("%v", g.nameConflictErr)
	}
	if !g.conf.Source.IsZero() {
		g.addrTemplate, err = CompileConfig(t, g.conf.Source)
		if err != nil {
			return err
		}
	}
	g.ranges = flattenRanges(g.conf.Entries)
	return nil
}

func (g *Geo) get(s Source) ([]byte, bool) {
	addr, ok := addrToLookUp(s, g.addrTemplate, g.conf.Proxies, g.conf.Recursive)
	if !ok {
		addr = netip.AddrFrom4([4]byte{255, 255, 255, 255}) // nginx looks up an invalid address as 255.255.255.255.
	}
	i, found := slices.BinarySearchFunc(g.ranges, addr, func(e addrRange, a netip.Addr) int { return e.low.Compare(a) })
	if !found {
		i--
	}
	if i >= 0 && g.ranges[i].high.Compare(addr) >= 0 {
		return g.ranges[i].value, true
	}
	return g.defaultValue, true
}

// addrToLookUp returns the IP address to look up: the value of source, or the client's address if source is nil. If that
// address is in proxies, it returns the forwarded client address instead; see ForwardedAddr.
func addrToLookUp(s Source, source *Template, proxies []netip.Prefix, recursive bool) (netip.Addr, bool) {
	client, _ := s.(ClientAddrSource)
	var addr netip.Addr
	switch {
	case source != nil:
		var ok bool
		addr, ok = ParseAddr(source.Value(s))
		if !ok {
			return addr, false
		}
	case client != nil:
		addr = client.ClientAddr()
	}
	if len(proxies) > 0 && client != nil && addr.IsValid() {
		if list := client.ForwardedFor(); list != nil {
			addr = ForwardedAddr(addr, list, proxies, recursive)
		}
	}
	return addr.Unmap().WithZone(""), addr.IsValid()
}
