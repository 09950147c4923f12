package simhost

import (
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/discovery/dnstest"
)

// connectUDP returns a socket on port 53 of the server, and one that sends to it.
func (f *fixture) connectUDP() (client net.Conn, server *packetConn) {
	f.Helper()
	listening, err := f.server.ListenPacket("udp", ":53")
	f.must(err)
	client, err = f.client.Host().Dial(f.Context(), "udp", f.serverAddr(53))
	f.must(err)
	return client, listening.(*packetConn)
}

func TestUDPRoundTripAndRefusal(t *testing.T) {
	simulate(t, func(f *fixture) {
		client, server := f.connectUDP()
		f.must(client.SetDeadline(time.Now().Add(time.Second)))
		f.write(client, "ping")
		_, from, err := server.ReadFrom(nil)
		f.must(err)
		to := from.(*net.UDPAddr)
		to.IP = to.IP.To16() // as from net.ParseIP
		f.must(errorOf(server.WriteTo([]byte("pong"), to)))
		f.expect(nil, 0, f.reading(client, "pong"))
		f.must(server.Close())
		f.write(client, "ping")
		f.expect(syscall.ECONNREFUSED, 0, f.reading(client, ""))
	})
}

func TestUDPIsDroppedDelayedAndDuplicated(t *testing.T) {
	simulate(t, func(f *fixture) {
		client, server := f.connectUDP()
		f.must(server.SetDeadline(time.Now().Add(time.Minute)))
		repair := f.partition()
		f.write(client, "dropped")
		repair()
		f.server.machine.Inject(Fault{Calls: Receive, Delay: time.Second, DuplicateAfter: 9 * time.Second})
		f.write(client, "twice")
		f.expect(nil, time.Second, f.reading(server, "twice"))
		f.expect(nil, 9*time.Second, f.reading(server, "twice"))
		f.expect(os.ErrDeadlineExceeded, 50*time.Second, f.reading(server, ""))
	})
}

func TestLossAffectsOnlyUDP(t *testing.T) {
	simulate(t, func(f *fixture) {
		client, server := f.connectUDP()
		f.client.machine.Inject(Fault{Calls: Send, Loss: 0.2})
		for range 1000 {
			f.write(client, "x")
		}
		f.must(server.SetDeadline(time.Now().Add(time.Second)))
		received := 0
		for errorOf(server.Read(nil)) == nil {
			received++
		}
		if received < 700 || received > 900 { // eight standard deviations
			f.Errorf("%d of 1000 packets arrived, want about 800", received)
		}
		f.client.machine.Inject(Fault{Calls: Send, Loss: 1})
		f.expect(syscall.ECONNREFUSED, 0, f.dialing(f.client, 80))
	})
}

func TestLookupAsksNameServerOfMachine(t *testing.T) {
	simulate(t, func(f *fixture) {
		_, udp := f.connectUDP()
		dnstest.Serve(f.T, udp, f.listen("tcp", ":53")).SetHost("app.test", 1, f.server.machine.Addr.String())
		f.client.machine.NameServer = f.serverAddr(53)
		f.listen("tcp", ":80")
		dial := func() error {
			return errorOf(f.client.Dial(f.Context(), net.Dialer{Timeout: 500 * time.Millisecond}, "tcp", "app.test.:80"))
		}
		f.expect(nil, 0, dial)
		f.client.machine.Inject(Fault{Calls: Send, Port: 53, Delay: 100 * time.Millisecond})
		f.expect(nil, 100*time.Millisecond, dial)
		for _, fault := range []Fault{{Calls: Send, Port: 53, Err: syscall.EPERM}, {Calls: Send, Port: 53, Hang: true}} {
			repair := f.client.machine.Inject(fault)
			if err := dial(); !errors.As(err, new(*net.DNSError)) || os.IsTimeout(err) != fault.Hang {
				f.Errorf("with %+v: %v", fault, err)
			}
			repair()
		}
	})
}
