package steerer

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/node/failover/nft"
)

// FindObstacles implements netif.Steerer.
func (s *Steerer) FindObstacles(ports map[netip.Addr][]uint16) (map[netip.Addr]string, error) {
	for addr := range ports {
		if err := s.limits.checkAddr(addr); err != nil {
			return nil, err
		}
	}
	own, err := s.kernel.Addresses()
	if err != nil {
		return nil, err
	}
	found := map[netip.Addr]string{}
	findOutgoingConnections(ports, found)
	eachTranslation(func(original, reply tuple) {
		source := reply.to.Addr()
		if _, isShared := ports[source]; isShared && original.from.Addr() != source && own[original.from.Addr()] != 0 {
			found[source] = fmt.Sprintf("the firewall makes it the source of this node's connections, as to %s", original.to)
		}
		if slices.Contains(ports[reply.from.Addr()], reply.from.Port()) && original.to != reply.from {
			found[reply.from.Addr()] = fmt.Sprintf("the firewall translates %s to %s", original.to, reply.from)
		}
	})
	return found, nil
}

// findOutgoingConnections finds the addresses from which this machine has connected to another, as by a route with "src".
func findOutgoingConnections(ports map[netip.Addr][]uint16, found map[netip.Addr]string) {
	isListening := map[uint16]bool{}
	var candidates []socketID
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		_ = eachSocket(family, 1<<unix.BPF_TCP_LISTEN|1<<unix.BPF_TCP_ESTABLISHED, func(id *socketID) { // without sock_diag, none is found
			local := id.local()
			own, isShared := ports[local.Addr()]
			switch {
			case id.remote().Port() == 0:
				isListening[local.Port()] = true
			case isShared && id.remote().Addr() != local.Addr() && !slices.Contains(own, local.Port()):
				candidates = append(candidates, *id)
			}
		})
	}
	for _, id := range candidates {
		if !isListening[id.local().Port()] && id.local().Port() >= firstEphemeralPort {
			found[id.local().Addr()] = fmt.Sprintf("it is the source of this node's connections, as to %s", id.remote())
		}
	}
}

// firstEphemeralPort is the lowest that Linux allows. A lower port belongs to a server, even if that no longer listens.
const firstEphemeralPort = 1024

// tuple is one direction of a tracked connection.
type tuple struct{ from, to netip.AddrPort }

// Constants of linux/netfilter/nf_conntrack_common.h and nfnetlink_conntrack.h that package nl lacks.
const (
	statusSourceNAT = 1 << 4
	statusDestNAT   = 1 << 5
	ctaStatusMask   = 26
)

// eachTranslation visits the connections whose addresses the kernel translates. If it cannot list them, there are none.
func eachTranslation(visit func(original, reply tuple)) {
	count, err := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_count")
	if err != nil || strings.TrimSpace(string(count)) == "0" { // a request would load the modules
		return
	}
	for _, status := range []uint32{statusSourceNAT, statusDestNAT} {
		request := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_GET, unix.NLM_F_DUMP)
		request.AddData(&nl.Nfgenmsg{NfgenFamily: unix.AF_UNSPEC, Version: nl.NFNETLINK_V0})
		request.AddData(nl.NewRtAttr(nl.CTA_STATUS, nl.BEUint32Attr(status)))
		request.AddData(nl.NewRtAttr(ctaStatusMask, nl.BEUint32Attr(status)))
		_ = request.ExecuteIter(unix.NETLINK_NETFILTER, 0, func(message []byte) bool {
			entry := message[min(nl.SizeofNfgenmsg, len(message)):]
			visit(parseTuple(nft.FindAttr(entry, nl.CTA_TUPLE_ORIG)), parseTuple(nft.FindAttr(entry, nl.CTA_TUPLE_REPLY)))
			return true
		})
	}
}

func parseTuple(b []byte) tuple {
	ip := nft.FindAttr(b, nl.CTA_TUPLE_IP)
	transport := nft.FindAttr(b, nl.CTA_TUPLE_PROTO)
	addrPort := func(v4, v6, port uint16) netip.AddrPort {
		addr, _ := netip.AddrFromSlice(slices.Concat(nft.FindAttr(ip, v4), nft.FindAttr(ip, v6))) // it is zero on error
		return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(slices.Concat(nft.FindAttr(transport, port), []byte{0, 0})))
	}
	return tuple{
		from: addrPort(nl.CTA_IP_V4_SRC, nl.CTA_IP_V6_SRC, nl.CTA_PROTO_SRC_PORT),
		to:   addrPort(nl.CTA_IP_V4_DST, nl.CTA_IP_V6_DST, nl.CTA_PROTO_DST_PORT),
	}
}

// HasLocalClients implements netif.Steerer.
func (s *Steerer) HasLocalClients(addr netip.Addr) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := s.planned(addr); err != nil {
		return false, err
	}
	return s.table(addr).Contains(setLocalClients, addr.AsSlice())
}
