package lb

import (
	"encoding/binary"
	"iter"
	"net/netip"
	"os"
	"slices"

	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/datagram"
	"github.com/weir-lb/weir/lb/listen"
)

// This file has what other nodes must know to pass packets on to this one.

// Client is a connection or a UDP session.
type Client = client.Flow

// Clients returns the TCP and QUIC connections of clients.
func (b *Balancer) Clients() iter.Seq[Client] { return b.httpServer.Clients().Flows() }

// CloseClients immediately closes the connections that match.
func (b *Balancer) CloseClients(matches func(Client) bool) {
	b.httpServer.Clients().CloseFlows(matches)
}

// SetLeftAddrs asks the clients of local addresses to disconnect after their requests. It replaces the previous list.
func (b *Balancer) SetLeftAddrs(addrs []netip.Addr) { b.httpServer.Clients().SetLeftAddrs(addrs) }

// ProbeAcks is client.ConnSet.ProbeAcks.
func (b *Balancer) ProbeAcks(matches func(Client) bool) []client.AckProbe {
	return b.httpServer.Clients().ProbeAcks(matches)
}

// RecordHandshakes selects the local addresses for Handshakes.
func (b *Balancer) RecordHandshakes(addrs []netip.Addr) {
	b.httpServer.Clients().RecordHandshakes(addrs)
}

// Handshakes returns the last TCP handshakes that clients have completed with a local address, the oldest first.
func (b *Balancer) Handshakes(addr netip.Addr) []client.Handshake {
	return b.httpServer.Clients().Handshakes(addr)
}

// UDPSessions returns the UDP sessions of stream servers.
func (b *Balancer) UDPSessions() (list []Client) {
	for _, server := range b.sockets.DatagramServers() {
		if listener, ok := server.(*datagram.Listener); ok {
			listener.EachFlow(func(local, remote netip.AddrPort) {
				list = append(list, Client{Local: local, Remote: remote, IsUDP: true})
			})
		}
	}
	return list
}

// QUICIDs returns the first four bytes of the connection IDs that this process and the old ones issue, in ascending order.
func (b *Balancer) QUICIDs() (ids []uint32) {
	for _, id := range b.quicServer.Save().Processes {
		ids = append(ids, binary.BigEndian.Uint32(id[:]))
	}
	slices.Sort(ids)
	return ids
}

// Listeners returns the bound IP addresses.
func (b *Balancer) Listeners() []listen.AddressSpec { return b.sockets.BoundSpecs() }

// EachListenerOf calls do for each TCP socket that accepts the clients of addr, and returns the first error.
func (b *Balancer) EachListenerOf(addr netip.Addr, do func(*os.File) error) error {
	return b.sockets.EachListenerOf(addr, do)
}
