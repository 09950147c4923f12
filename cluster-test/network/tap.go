package network

import (
	"encoding/binary"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// Tap adds a port to the switch, and returns the file through which a virtual machine exchanges Ethernet frames with it. The port
// disappears when all copies of the file are closed.
func (n *Network) Tap() *os.File {
	n.t.Helper()
	fd, name := n.openTap(n.ns, "tap%d", 0)
	n.ns.ip("link set " + name + " master switch up")
	return os.NewFile(uintptr(fd), name)
}

// openTap creates a tap device with further flags, and returns its descriptor and its name.
func (n *Network) openTap(ns *namespace, pattern string, flags uint16) (fd int, name string) {
	n.t.Helper()
	request, err := unix.NewIfreq(pattern)
	if err != nil {
		n.t.Fatal(err)
	}
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI | flags)
	err = ns.run(func() (err error) {
		fd, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
		return err
	})
	if err != nil {
		n.t.Fatalf("opening /dev/net/tun: %v", err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		n.t.Fatalf("creating a tap device: %v", err)
	}
	return fd, request.Name()
}

// An IEEE 802.1Q tag follows the two MAC addresses of a frame.
const (
	tagOffset = 12
	tagLength = 4
)

// VLAN returns a new network whose frames appear on n with the tag id. The test process adds and removes the tags, so the real machine's
// kernel needs no support for VLANs.
func (n *Network) VLAN(id uint16, prefix string) *Network {
	n.t.Helper()
	vlan := New(n.t, prefix)
	trunk := n.Tap()
	access := vlan.Tap()
	tag := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, unix.ETH_P_8021Q), id)
	var relays sync.WaitGroup
	relays.Go(func() {
		relayFrames(access, trunk, func(frame []byte) []byte { return slices.Insert(frame, tagOffset, tag...) })
	})
	relays.Go(func() {
		relayFrames(trunk, access, func(frame []byte) []byte {
			if len(frame) < tagOffset+tagLength || !slices.Equal(frame[tagOffset:tagOffset+tagLength], tag) {
				return nil
			}
			return slices.Delete(frame, tagOffset, tagOffset+tagLength)
		})
	})
	n.t.Cleanup(func() {
		trunk.Close()
		access.Close()
		relays.Wait()
	})
	return vlan
}

// relayFrames copies frames until from is closed. It drops those for which convert returns nil.
func relayFrames(from, to *os.File, convert func(frame []byte) []byte) {
	buf := make([]byte, 1<<17)
	for {
		size, err := from.Read(buf)
		if err != nil {
			return
		}
		if frame := convert(buf[:size]); frame != nil {
			_, _ = to.Write(frame) // a switch may drop frames
		}
	}
}
