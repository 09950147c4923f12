// Package loopback reserves loopback addresses for tests, to listen on or to have connections refused. Ephemeral ports
// are unsuitable, because the kernel may reassign one between two binds of a test.
package loopback

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"
)

// The port range for FreeAddr is below Linux's ephemeral range (ip_local_port_range, from 32768).
const (
	minPort = 12000
	maxPort = 32000
)

var host = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// FreeAddr returns an address that is unused for both TCP and UDP. The test may bind it repeatedly. Until the test ends,
// this package gives it to no other test in any process.
func FreeAddr(t testing.TB) netip.AddrPort {
	t.Helper()
	return FreePortRange(t, 1)
}

// FreePortRange is like FreeAddr, but reserves the given number of consecutive ports. It returns the address with the
// first port.
func FreePortRange(t testing.TB, ports int) netip.AddrPort {
	t.Helper()
	var err error
	for range 1000 {
		first := minPort + rand.IntN(maxPort-minPort-ports)
		var release func()
		release, err = reservePorts(first, ports)
		if err == nil {
			t.Cleanup(release)
			return netip.AddrPortFrom(host, uint16(first))
		}
	}
	t.Fatalf("no free port on %s: %v", host, err)
	return netip.AddrPort{}
}

// RefusingAddr returns an address that refuses TCP connections until the test ends. Its port is bound on all IPv4
// addresses, but nothing listens.
func RefusingAddr(t testing.TB) netip.AddrPort {
	t.Helper()
	_, at := bindSocket(t, netip.IPv4Unspecified())
	return at
}

// bindSocket binds a TCP socket until the test ends and returns it with its loopback address.
func bindSocket(t testing.TB, to netip.Addr) (int, netip.AddrPort) {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: to.As4()}); err != nil {
		t.Fatal(err)
	}
	name, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return fd, netip.AddrPortFrom(host, uint16(name.(*syscall.SockaddrInet4).Port))
}

// HangingAddr returns an address where connection attempts hang until the test ends, because its accept queue is full.
func HangingAddr(t testing.TB) netip.AddrPort {
	t.Helper()
	fd, at := bindSocket(t, host)
	if err := syscall.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	for range 20 {
		c, err := net.DialTimeout("tcp", at.String(), time.Second)
		if os.IsTimeout(err) {
			return at
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
	}
	t.Fatal("the listen backlog never fills")
	return at
}

// ReserveSubnet reserves 127.x.y.1 to 127.x.y.254 across processes until the test ends, and returns the prefix "127.x.y.". The
// test may use any port on them, except ports that something has bound on the wildcard address.
func ReserveSubnet(t testing.TB) string {
	t.Helper()
	var err error
	for range 1000 {
		net := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), rand.IntN(250))
		var release func()
		release, err = lockAcrossProcesses("net-" + net)
		if err == nil {
			t.Cleanup(release)
			return net
		}
	}
	t.Fatalf("no free loopback subnet: %v", err)
	return ""
}

// lockAcrossProcesses locks a name across processes with an abstract Unix socket, which the kernel releases if the process
// dies.
func lockAcrossProcesses(name string) (release func(), err error) {
	lock, err := net.Listen("unix", "@weir-test-"+name)
	if err != nil {
		return nil, err
	}
	return func() { lock.Close() }, nil
}

// reservePorts locks consecutive ports across processes. It fails if one is reserved or in use.
func reservePorts(first, ports int) (release func(), err error) {
	var releases []func()
	release = func() {
		for _, releasePort := range releases {
			releasePort()
		}
	}
	for port := first; port < first+ports; port++ {
		releasePort, err := lockAcrossProcesses(fmt.Sprint("port-", port))
		if err == nil {
			releases = append(releases, releasePort)
			err = checkUnused(netip.AddrPortFrom(host, uint16(port)))
		}
		if err != nil {
			release()
			return nil, err
		}
	}
	return release, nil
}

// checkUnused returns an error if the port is in use. It binds the wildcard address, because tests may do so too.
func checkUnused(addr netip.AddrPort) error {
	// Block forks: a child process would inherit the probe sockets and keep them bound until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	tcp, err := net.Listen("tcp", fmt.Sprintf(":%d", addr.Port()))
	if err != nil {
		return err
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", fmt.Sprintf(":%d", addr.Port()))
	if err != nil {
		return err
	}
	return udp.Close()
}
