package vip

import (
	"errors"
	"net/netip"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/failover/netif"
)

// KernelOf returns the kernel of h. A simulated machine never gets the real one.
func KernelOf(h host.Host) netif.Kernel {
	if !h.IsSimulated() {
		return linuxKernel{}
	}
	if m, ok := h.Machine().(interface{ Interfaces() netif.Kernel }); ok {
		return m.Interfaces()
	}
	return noInterfaces{}
}

var errNoInterfaces = errors.New("the simulated machine has no network interfaces")

// noInterfaces is the kernel of a simulated machine that provides none. The methods that it lacks are called only after one of its own
// has succeeded.
type noInterfaces struct{ netif.Kernel }

func (noInterfaces) FindInterface(string, netip.Prefix) (netif.Interface, error) {
	return netif.Interface{}, errNoInterfaces
}

func (noInterfaces) Addresses() (map[netip.Addr]netif.AddrStatus, error) { return nil, errNoInterfaces }

func (noInterfaces) CanChangeAddrs() bool { return false }
