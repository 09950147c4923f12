package datagram

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/program"
)

// inOwnNetwork reports whether the test runs in its own network namespace, with 64 ephemeral ports. If not, it reruns
// the test in one.
func inOwnNetwork(t *testing.T) bool {
	t.Helper()
	if os.Getenv("WEIR_OWN_NETWORK") != "" {
		return true
	}
	t.Parallel()
	program.RequireRoot(t)
	unshare := program.Require(t, "unshare")
	program.SkipIfDenied(t, "network namespaces", exec.Command(unshare, "-n", "true").Run())
	const setup = `"$0" link set lo up && echo 40000 40063 >/proc/sys/net/ipv4/ip_local_port_range && WEIR_OWN_NETWORK=1 exec "$@"`
	there := exec.CommandContext(t.Context(), unshare, "-n", "sh", "-c", setup, program.Require(t, "ip"), os.Args[0], "-test.run=^"+t.Name()+"$")
	if out, err := there.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	return false
}

// A flood leaves some ephemeral ports free. If others take those, old flows are evicted for new ones.
func TestPortsRunOut(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	h := &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{server(t, "", 1)}}
	port := 1000
	flood := func(at netip.AddrPort) {
		for range 100 {
			port++
			c, err := net.DialUDP("udp", &net.UDPAddr{Port: port}, net.UDPAddrFromAddrPort(at))
			if err != nil {
				t.Fatal(err)
			}
			c.SetDeadline(time.Now().Add(testTimeout))
			sendText(t, c, "once")
			expectText(t, c, "once")
			c.Close()
		}
	}
	flood(serve(t, "127.0.0.1:53", h, Options{}))
	listenUDP(t, "127.0.0.1:0")
	flood(serve(t, "127.0.0.1:54", &fakeOpener{flow: h.flow, servers: h.servers}, Options{})) // with its own budget
}

// An ICMP "fragmentation needed" error costs only the datagram that caused it.
func TestDatagramTooLongForThePath(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	far := listenUDP(t, "127.0.0.1:0")
	reported := make(chan error, 1)
	h := &fakeOpener{flow: Flow{ResponsesPerRequest: -1}, servers: []netip.AddrPort{addressOf(far)}}
	c := dialUDP(t, serve(t, "127.0.0.1:0", h, Options{ReportError: func(err error) { reported <- err }}))
	sendText(t, c, "long")
	_, from, err := far.ReadFromUDPAddrPort(make([]byte, 9))
	if err != nil {
		t.Fatal(err)
	}
	// RFC 1191, 4: "fragmentation needed", a checksum, the next-hop MTU, and the datagram's headers.
	words := []uint16{0x0304, 0, 0, 1280, 0x4500, 1500, 0, 0x4000, 0x4011, 0, 0x7f00, 1, 0x7f00, 1, from.Port(), addressOf(far).Port(), 1480, 0}
	sum := 0
	for _, w := range words {
		sum += int(w)
	}
	words[1] = ^uint16(sum % 0xffff)
	message, _ := binary.Append(nil, binary.BigEndian, words) // cannot fail for fixed-size values
	router, err := net.Dial("ip4:icmp", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	defer router.Close()
	sendText(t, router, string(message))
	select {
	case <-reported:
	case e := <-h.ended:
		t.Fatalf("ended by %v", e.err)
	case <-time.After(testTimeout):
		t.Fatal("no loss is reported")
	}
	if _, err := far.WriteToUDPAddrPort([]byte("still here"), from); err != nil {
		t.Fatal(err)
	}
	expectText(t, c, "still here")
}
