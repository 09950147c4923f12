package simhost

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestOnlyOpenPortAcceptsConnections(t *testing.T) {
	simulate(t, func(f *fixture) {
		l := f.listen("tcp", ":80")
		f.expect(nil, 0, f.dialing(f.client, 80))
		f.expect(syscall.ECONNREFUSED, 0, f.dialing(f.client, 81))
		f.expect(syscall.EADDRINUSE, 0, func() error { return errorOf(f.server.Listen("tcp", f.serverAddr(80))) })
		f.must(l.Close())
		f.expect(syscall.ECONNREFUSED, 0, f.dialing(f.client, 80))
	})
}

func TestDroppedSYNIsRepeated(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.listen("tcp", ":80")
		time.AfterFunc(4*time.Second, f.partition())
		f.expect(nil, (1+2+4)*time.Second, f.dialing(f.client, 80))
		f.partition()
		f.expect(syscall.ETIMEDOUT, 127*time.Second, f.dialing(f.client, 80))
		f.expect(context.DeadlineExceeded, 2*time.Second, func() error {
			return errorOf(f.client.Dial(f.Context(), net.Dialer{Timeout: 2 * time.Second}, "tcp", f.serverAddr(80)))
		})
	})
}

func TestDataIsRetransmittedAfterPartition(t *testing.T) {
	simulate(t, func(f *fixture) {
		client, server := f.connect(net.Dialer{})
		time.AfterFunc(time.Second, f.partition())
		f.write(client, "one ")
		f.write(client, "two")
		f.must(client.Close())
		f.expect(nil, (200+400+800)*time.Millisecond, f.reading(server, "one two"))
		f.expect(io.EOF, 0, f.reading(server, ""))
		if got := f.client.machine.BytesSent.Load(); got != 7 {
			f.Errorf("BytesSent = %d, want 7", got)
		}
	})
}

func TestUserTimeoutBreaksConnection(t *testing.T) {
	simulate(t, func(f *fixture) {
		options := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
			return raw.Control(func(fd uintptr) {
				if err := unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, 5000); err != nil {
					f.Skip("the kernel lacks TCP_USER_TIMEOUT: ", err)
				}
			})
		}}
		client, server := f.connect(options)
		options.KeepAliveConfig = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Second}
		idle, _ := f.connect(options)
		repair := f.partition()
		f.write(client, "lost")
		f.expect(syscall.ETIMEDOUT, 5*time.Second, f.reading(client, ""))
		f.expect(syscall.ETIMEDOUT, 2*time.Second, f.reading(idle, ""))
		repair()
		f.write(server, "too late")
		f.expect(syscall.ECONNRESET, 0, f.reading(server, ""))
	})
}

func TestFaultForOnePeerAndPort(t *testing.T) {
	simulate(t, func(f *fixture) {
		f.listen("tcp", ":80")
		f.listen("tcp", ":81")
		f.server.machine.Inject(Fault{Calls: Receive, Peer: f.client.machine, Port: 80, Err: syscall.EHOSTUNREACH})
		f.server.machine.Inject(Fault{Calls: Receive, Protocol: "udp", Hang: true})
		f.expect(syscall.EHOSTUNREACH, 0, f.dialing(f.client, 80))
		f.expect(nil, 0, f.dialing(f.client, 81))
		f.expect(nil, 0, f.dialing(f.network.Gateway.NewProcess(), 80))
		f.partition()
		f.expect(nil, 0, f.dialing(f.server, 80))
	})
}

func TestDelayAffectsOneDirection(t *testing.T) {
	simulate(t, func(f *fixture) {
		client, server := f.connect(net.Dialer{})
		f.client.machine.Inject(Fault{Calls: Send, Delay: time.Second})
		f.write(client, "slow")
		f.expect(nil, time.Second, f.reading(server, "slow"))
		f.write(server, "fast")
		f.expect(nil, 0, f.reading(client, "fast"))
		f.expect(syscall.ECONNREFUSED, time.Second, f.dialing(f.client, 80))
	})
}

func TestDeadlines(t *testing.T) {
	simulate(t, func(f *fixture) {
		for _, hasDescriptor := range []bool{false, true} {
			client, server := f.connect(net.Dialer{})
			if hasDescriptor {
				f.must(errorOf(client.(syscall.Conn).SyscallConn()))
			}
			time.AfterFunc(time.Second, func() { _ = client.SetDeadline(time.Now().Add(time.Second)) })
			f.expect(os.ErrDeadlineExceeded, 2*time.Second, f.reading(client, ""))
			f.expect(os.ErrDeadlineExceeded, 0, func() error { return errorOf(io.WriteString(client, "late")) })
			f.must(client.SetDeadline(time.Time{}))
			f.write(server, "usable")
			f.expect(nil, 0, f.reading(client, "usable"))
			time.AfterFunc(time.Second, func() { client.Close() })
			f.expect(net.ErrClosed, time.Second, f.reading(client, ""))
		}
		l := f.listen("tcp", ":80").(*listener)
		f.must(l.SetDeadline(time.Now()))
		if _, err := l.Accept(); !os.IsTimeout(err) {
			f.Errorf("Accept: got %v, want a timeout", err)
		}
	})
}

// The data is larger than the buffers of a socket pair.
func TestLargeTransferThroughSyscallConn(t *testing.T) {
	simulate(t, func(f *fixture) {
		client, server := f.connect(net.Dialer{})
		raw, err := client.(syscall.Conn).SyscallConn()
		f.must(err)
		f.must(errorOf(server.(syscall.Conn).SyscallConn()))
		go func() {
			defer server.Close()
			_, _ = io.Copy(server, server)
		}()
		sent := make([]byte, 2<<20)
		rand.Read(sent)
		f.must(client.SetDeadline(time.Now().Add(time.Second)))
		for rest := sent; len(rest) > 0; {
			f.must(raw.Write(func(fd uintptr) bool {
				var n int
				n, err = syscall.Write(int(fd), rest)
				rest = rest[max(n, 0):]
				return err != syscall.EAGAIN
			}))
			f.must(err)
		}
		f.must(client.(*conn).CloseWrite())
		if received, err := io.ReadAll(client); err != nil || !bytes.Equal(received, sent) {
			f.Errorf("the %d bytes received differ from the %d sent: %v", len(received), len(sent), err)
		}
		f.must(client.Close())
		time.Sleep(time.Second) // simulated time, in which the sockets close
		poller := f.network.poller
		poller.mu.Lock()
		defer poller.mu.Unlock()
		if len(poller.byFD) > 0 {
			f.Errorf("%d descriptors are still open", len(poller.byFD))
		}
	})
}
