package connect

import (
	"fmt"
	"net/netip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/variable"
)

// binding is a compiled proxy_bind: the local address for upstream connections.
type binding struct {
	fixed       netip.AddrPort
	text        *variable.Template // used instead of fixed if the address has variables
	transparent bool
}

func newBinding(t *variable.Table, b config.ProxyBind) (x binding, err error) {
	if b.Address.IsZero() {
		return x, nil
	}
	x.transparent = b.Transparent
	if x.text, err = variable.CompileConfig(t, b.Address); err != nil {
		return x, err
	}
	literal, static := x.text.Static()
	if !static {
		return x, nil
	}
	x.text = nil
	if x.fixed, static = parseLocalAddress(string(literal)); !static {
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

// apply sets addr as the bind address of p and adds it to p's key.
func (b *binding) apply(p *Profile, addr netip.AddrPort) {
	if !addr.IsValid() {
		return
	}
	p.Bind, p.Transparent = addr, b.transparent
	p.Key += " from " + addr.String()
}

// profileFor returns a copy of p with the bind address from the client's variables, or p itself if the value is not a
// valid address.
func (b *binding) profileFor(c Client, p *Profile) *Profile {
	value := b.text.Value(c)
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
