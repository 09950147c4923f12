package simhost

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"
)

// fixture is a network with a process on each of two machines.
type fixture struct {
	*testing.T
	network        *Network
	client, server *Process
}

func simulate(t *testing.T, test func(f *fixture)) {
	t.Helper()
	t.Parallel()
	Test(t, func(t *testing.T) {
		n := NewNetwork(t, netip.MustParsePrefix("192.0.2.0/24"))
		test(&fixture{T: t, network: n, client: n.AddMachine().NewProcess(), server: n.AddMachine().NewProcess()})
	})
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// expect checks the error of a call, and its duration apart from the network's latency.
func (f *fixture) expect(want error, after time.Duration, call func() error) {
	f.Helper()
	start := time.Now()
	err := call()
	if took := time.Since(start); !errors.Is(err, want) || (took-after).Abs() > 10*minLatency {
		f.Errorf("got %v after %v, want %v after %v", err, took, want, after)
	}
}

func (f *fixture) serverAddr(port uint16) string {
	return netip.AddrPortFrom(f.server.machine.Addr, port).String()
}

func (f *fixture) listen(network, address string) net.Listener {
	f.Helper()
	l, err := f.server.Listen(network, address)
	f.must(err)
	return l
}

// connect returns the ends of a new TCP connection.
func (f *fixture) connect(options net.Dialer) (client, server net.Conn) {
	f.Helper()
	l := f.listen("tcp", f.serverAddr(0))
	client, err := f.client.Dial(f.Context(), options, "tcp", l.Addr().String())
	f.must(err)
	server, err = l.Accept()
	f.must(err)
	return client, server
}

// partition drops all packets of the server.
func (f *fixture) partition() (repair func()) {
	return f.server.machine.Inject(Fault{Calls: Traffic, Hang: true})
}

func (f *fixture) write(c net.Conn, text string) {
	f.Helper()
	_, err := io.WriteString(c, text)
	f.must(err)
}

// dialing returns a call for expect that connects to a port of the server.
func (f *fixture) dialing(from *Process, port uint16) func() error {
	return func() error { return errorOf(from.Host().Dial(f.Context(), "tcp", f.serverAddr(port))) }
}

// reading returns a call for expect that reads once, and checks the data.
func (f *fixture) reading(c io.Reader, want string) func() error {
	return func() error {
		f.Helper()
		buffer := make([]byte, 64)
		n, err := c.Read(buffer)
		if string(buffer[:n]) != want {
			f.Errorf("read %q, want %q", buffer[:n], want)
		}
		return err
	}
}

func errorOf[T any](_ T, err error) error { return err }
