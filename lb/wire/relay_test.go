package wire_test

import (
	"errors"
	"io"
	"math"
	"net"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/lb/wire"
)

// The server's last data and the FIN reach the client in one segment, with or without half-close.
func TestFINSentWithLastBytes(t *testing.T) {
	t.Parallel()
	for name, half := range map[string]bool{"half closed": true, "closed": false} {
		t.Run(name, func(t *testing.T) {
			x, farClient, farServer := newTestRelay(t)
			if _, err := farServer.Write([]byte("last")); err != nil {
				t.Fatal(err)
			}
			if err := farServer.CloseWrite(); err != nil {
				t.Fatal(err)
			}
			before := segmentsReceived(t, farClient)
			x.AllowHalfClose = half
			if err := x.Start(); err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(farClient)
			if err != nil || string(got) != "last" {
				t.Fatalf("%q, %v", got, err)
			}
			if n := segmentsReceived(t, farClient) - before; n != 1 {
				t.Errorf("%d segments came", n)
			}
		})
	}
}

func segmentsReceived(t *testing.T, c *net.TCPConn) uint32 {
	t.Helper()
	return tcpInfo(t, c).Segs_in
}

func tcpInfo(t *testing.T, c *net.TCPConn) (info *unix.TCPInfo) {
	t.Helper()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var failed error
	err = raw.Control(func(fd uintptr) { info, failed = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if err != nil || failed != nil {
		t.Fatal(err, failed)
	}
	return info
}

// Connect times out and can be retried, and events from the server before Start are not lost.
func TestConnect(t *testing.T) {
	t.Parallel()
	x, farClient, farServer := newTestRelay(t)
	connect := func(s *wire.Socket, within time.Duration, calls int) (err error) {
		_ = s.Serve(func(fd uintptr) bool {
			err = x.Connect(int(fd), within, func(int) error {
				calls--
				if calls > 0 {
					return syscall.EINPROGRESS
				}
				return nil
			})
			return true
		})
		return err
	}
	hanging, _ := streamPair(t)
	if err := connect(&hanging.Socket, time.Millisecond, math.MaxInt); err != wire.ErrTimeout {
		t.Fatal(err)
	}
	x.AbortConnect()
	if _, err := io.WriteString(farServer, "hello"); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(farServer.Close(), connect(x.Server, timeout, 2), x.Start()); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(farClient); string(got) != "hello" || err != nil {
		t.Errorf("%q, %v", got, err)
	}
}
