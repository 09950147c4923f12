package connpool

import (
	"fmt"
	"net/netip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/variable"
)

// bindAddress is a compiled proxy_bind: the local address for upstream connections.
type bindAddress struct {
	staticAddr   netip.AddrPort
	addrTemplate *variable.Template // used instead of staticAddr if the address has variables
	transparent  bool
}

func newBindAddress(t *variable.Table, b config.ProxyBind) (x bindAddress, err error) {
	if b.Address.IsZero() {
		return x, nil
	}
	x.transparent = b.Transparent
	x.addrTemplate, err = variable.CompileConfig(t, b.Address)
	if err != nil {
		return x, err
	}
	literal, static := x.addrTemplate.ConstantValue()
	if !static {
		return x, nil
	}
	x.addrTemplate = nil
	x.staticAddr, static = parseLocalAddress(string(literal))
	if !static {
		return x, b.Address.Pos.Errorf(`invalid address "%s"`, literal)
	}
	return x, nil
}

// parseLocalAddress parses an address with an optional port. Port 0 lets the kernel choose.
func parseLocalAddress(text string) (netip.AddrPort, bool) {
	if addr, err := netip.ParseAddr(text); err == nil {
		return netip.AddrPortFrom(addr, 0), true
	}
	addrPort, err := netip.ParseAddrPort(text)
	return addrPort, err == nil
}

// apply sets addr as the local address of p and adds it to p.ConnReuseKey, so that only connections from that address are
// reused.
func (b *bindAddress) apply(p *DialProfile, addr netip.AddrPort) {
	if !addr.IsValid() {
		return
	}
	p.BindAddr = addr
	p.Transparent = b.transparent
	p.ConnReuseKey += " from " + addr.String()
}

// profileFor returns a copy of p with the bind address from the client's variables, or p itself if the value is not a
// valid address.
func (b *bindAddress) profileFor(c Client, p *DialProfile) *DialProfile {
	value := b.addrTemplate.Value(c)
	addr, ok := parseLocalAddress(string(value))
	if !ok {
		if len(value) > 0 {
			c.LogError(errorlog.Error, fmt.Sprintf(`invalid local address "%s"`, value))
		}
		return p
	}
	profile := *p
	b.apply(&profile, addr)
	return &profile
}
