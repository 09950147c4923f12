package network

import (
	"fmt"
	"net/netip"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// Each frame of these tap devices follows a struct virtio_net_hdr.
const (
	virtioHeaderLen = 10
	gsoTypeOffset   = 1
	gsoSizeOffset   = 4
	maxFrameLen     = 1514
)

// HostWithLRO is like Host, but the card delivers the segments that a sender has sent together as one packet without a segment size, as
// that of Hyper-V does. Like every card, it sends no such packet.
func (n *Network) HostWithLRO(name, addr string) *Host {
	n.t.Helper()
	h := &Host{namespace: newNamespace(n.t), Name: name, Addr: netip.MustParseAddr(addr), network: n, port: "lro-" + name}
	port := n.openOffloadingTap(n.ns, h.port)
	card := n.openOffloadingTap(h.namespace, "eth0")
	n.ns.ip("link set " + h.port + " master switch up")
	h.ip("link set lo up", fmt.Sprintf("addr add %s/%d dev eth0", addr, n.prefix.Bits()), "link set eth0 up")
	var relays sync.WaitGroup
	relays.Go(func() {
		relayFrames(port, card, func(frame []byte) []byte {
			frame[gsoTypeOffset] = unix.VIRTIO_NET_HDR_GSO_NONE
			clear(frame[gsoSizeOffset:][:2])
			return frame
		})
	})
	relays.Go(func() {
		relayFrames(card, port, func(frame []byte) []byte {
			if frame[gsoTypeOffset] == unix.VIRTIO_NET_HDR_GSO_NONE && len(frame) > virtioHeaderLen+maxFrameLen {
				return nil
			}
			return frame
		})
	})
	n.t.Cleanup(func() {
		port.Close()
		card.Close()
		relays.Wait()
	})
	return h
}

func (n *Network) openOffloadingTap(ns *namespace, name string) *os.File {
	n.t.Helper()
	fd, name := n.openTap(ns, name, unix.IFF_VNET_HDR)
	if err := unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4|unix.TUN_F_TSO6); err != nil {
		unix.Close(fd)
		n.t.Fatalf("turning on the offloads of a tap device: %v", err)
	}
	return os.NewFile(uintptr(fd), name)
}
