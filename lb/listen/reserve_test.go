package listen

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A client that connected while the address was being reserved would be reset, and a probe would take the port for open.
func TestReserveAddressAcceptsNoConnection(t *testing.T) {
	t.Parallel()
	host := fmt.Sprintf("127.77.%d.%d", os.Getpid()>>8&0xff, os.Getpid()&0xff) // no other test uses it
	for _, text := range []string{host + ":7777", "[::ffff:" + host + "]:7778", "[::1]:7779"} {
		t.Run(text, func(t *testing.T) {
			spec := &AddressSpec{Addr: netip.MustParseAddrPort(text)}
			family := syscall.AF_INET
			if spec.Addr.Addr().Is6() {
				family = syscall.AF_INET6
			}
			fd, err := syscall.Socket(family, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer syscall.Close(fd)
			syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
			if err := syscall.Bind(fd, spec.sockaddr()); err != nil {
				t.Fatal(err)
			}
			reserveWhileDialing(t, fd, spec)

			syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
			if err := syscall.Listen(fd, 1); err != nil {
				t.Fatal(err)
			}
			defer syscall.Shutdown(fd, syscall.SHUT_RD) // a child process of another test may hold a copy of fd
			conn, err := net.DialTimeout("tcp", text, 30*time.Second)
			if err != nil {
				t.Fatal("the socket still drops packets:", err)
			}
			conn.Close()
		})
	}
}

// reserveWhileDialing reserves the address repeatedly while a client tries to connect to it 100 times.
func reserveWhileDialing(t *testing.T, fd int, spec *AddressSpec) {
	done := make(chan struct{})
	var client sync.WaitGroup
	defer client.Wait()
	client.Go(func() {
		defer close(done)
		for range 100 {
			if conn, err := net.DialTimeout("tcp", spec.Addr.String(), time.Millisecond); err == nil {
				conn.Close()
				t.Error("a client connected to a reserved address")
				return
			}
		}
	})
	for {
		select {
		case <-done:
			return
		default:
			if err := reserveAddress(fd, spec); err != nil {
				t.Fatal(err)
			}
		}
	}
}
