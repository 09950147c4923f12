package network_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/internal/testing/process"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// Wait long for a packet that should arrive, and briefly for one that should be dropped.
const (
	deliveryTimeout = time.Minute
	lossTimeout     = 200 * time.Millisecond
)

// serveName makes a host send its name to every client.
func serveName(t *testing.T, h *network.Host) {
	t.Helper()
	l, err := h.Listen("tcp", h.Addr.String()+":80")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			fmt.Fprint(conn, h.Name)
			conn.Close()
		}
	}()
}

// reaches reports whether from can connect to the serveName server of to.
func reaches(t *testing.T, from, to *network.Host, wait time.Duration) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait)
	defer cancel()
	conn, err := from.Dial(ctx, "tcp", to.Addr.String()+":80")
	if err != nil {
		return false
	}
	defer conn.Close()
	text, err := io.ReadAll(conn)
	if err != nil || string(text) != to.Name {
		t.Errorf("%s received %q from %s: %v", from.Name, text, to.Name, err)
	}
	return true
}

// awaitName opens connections to the serveName server of to until one delivers the name. Under packet loss a single
// connection may never do so: the server abandons the handshake if the client's last ACK is lost six times.
func awaitName(ctx context.Context, from, to *network.Host) error {
	readName := func() error {
		deadline := time.Now().Add(lossTimeout)
		ctx, cancel := context.WithDeadline(ctx, deadline)
		defer cancel()
		conn, err := from.Dial(ctx, "tcp", to.Addr.String()+":80")
		if err != nil {
			return err
		}
		defer conn.Close()
		conn.SetDeadline(deadline)
		text, err := io.ReadAll(conn)
		if err == nil && string(text) != to.Name {
			err = fmt.Errorf("received %q", text)
		}
		return err
	}
	for end := time.Now().Add(deliveryTimeout); ; {
		if err := readName(); err == nil || time.Now().After(end) {
			return err
		}
	}
}

// TestNetworkFaults checks that hosts reach each other except across an injected fault.
func TestNetworkFaults(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	n := network.New(t, "10.77.0.0/24")
	a := n.Host("a", "10.77.0.1")
	b := n.Host("b", "10.77.0.2")
	c := n.Host("c", "10.77.0.3")
	serveName(t, a)
	serveName(t, b)
	serveName(t, c)
	check := func(fault string, from, to *network.Host, want bool) {
		t.Helper()
		wait := lossTimeout
		if want {
			wait = deliveryTimeout
		}
		if got := reaches(t, from, to, wait); got != want {
			t.Errorf("%s: %s reaches %s: %v", fault, from.Name, to.Name, got)
		}
	}
	check("no fault", a, b, true)
	check("no fault", b, c, true)
	b.Unplug()
	check("b cut off", a, b, false)
	check("b cut off", b, c, false)
	check("b cut off", a, c, true)
	b.Replug()
	check("b reconnected", a, b, true)
	n.Block(a, b)
	check("a blocked towards b", a, b, false)
	check("a blocked towards b", b, a, false) // the responses are dropped
	check("a blocked towards b", a, c, true)
	n.Unblock(a, b)
	check("a unblocked", a, b, true)
	n.SetPacketLoss(100, true)
	check("UDP lost", a, b, true)
	n.SetPacketLoss(100, false)
	check("all lost", a, b, false)
	n.SetPacketLoss(30, false)
	if err := awaitName(t.Context(), a, b); err != nil {
		t.Errorf("a third lost: a does not reach b: %v", err)
	}
	n.SetPacketLoss(0, false)
	check("nothing lost", b, a, true)
}

// TestUDPPacketLoss checks that about the configured percentage of datagrams is dropped.
func TestUDPPacketLoss(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	n := network.New(t, "10.77.0.0/24")
	a := n.Host("a", "10.77.0.1")
	b := n.Host("b", "10.77.0.2")
	var in net.PacketConn
	err := b.InNamespace(func() (err error) {
		in, err = net.ListenPacket("udp", "10.77.0.2:53")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	out, err := a.Dial(t.Context(), "udp", "10.77.0.2:53")
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	const sent = 100 // fits in the socket buffer
	for _, percent := range []int{0, 30, 100} {
		n.SetPacketLoss(percent, true)
		for range sent {
			if _, err := out.Write([]byte("x")); err != nil {
				t.Fatal(err)
			}
		}
		n.SetPacketLoss(0, true)
		if _, err := out.Write([]byte("last")); err != nil {
			t.Fatal(err)
		}
		came := 0
		for buf := make([]byte, 9); ; came++ {
			size, _, err := in.ReadFrom(buf)
			if err != nil {
				t.Fatal(err)
			}
			if string(buf[:size]) == "last" {
				break
			}
		}
		if want := sent - percent; came < want-20 || came > want+20 || (percent == 100 && came > 0) {
			t.Errorf("%d of %d packets arrived with %d %% loss", came, sent, percent)
		}
	}
}

// TestProcessOnHost checks that a process sees only its host's addresses and receives signals.
func TestProcessOnHost(t *testing.T) {
	t.Parallel()
	h := network.New(t, "10.77.0.0/24").Host("a", "10.77.0.7")
	log := filepath.Join(t.TempDir(), "log")
	p, err := process.Start(process.Options{
		Name:    "shell",
		Program: "/bin/sh",
		Args:    []string{"-c", "trap 'exit 7' TERM; ip -brief address; while :; do sleep 0.01; done"},
		LogFile: log,
		Command: h.Command,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Stop(syscall.SIGKILL, deliveryTimeout)
	err = p.AwaitReady(t.Context(), deliveryTimeout, func() error {
		text, err := os.ReadFile(log)
		if err == nil && !strings.Contains(string(text), "10.77.0.7/24") {
			err = fmt.Errorf("its addresses: %s", text)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	p.Stop(syscall.SIGTERM, deliveryTimeout)
	if p.ExitStatus() != "exit status 7" {
		t.Error(p.ExitStatus())
	}
}

// TestProcessesOutliveDials checks that dialing from a host does not kill processes started earlier.
func TestProcessesOutliveDials(t *testing.T) {
	t.Parallel()
	n := network.New(t, "10.77.0.0/24")
	a := n.Host("a", "10.77.0.1")
	b := n.Host("b", "10.77.0.2")
	serveName(t, b)
	var started []*process.Process
	for range 20 { // from several threads
		p, err := process.Start(process.Options{
			Name:    "sleep",
			Program: "/bin/sleep",
			Args:    []string{"1000"},
			LogFile: filepath.Join(t.TempDir(), "log"),
			Command: a.Command,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer p.Stop(syscall.SIGKILL, deliveryTimeout)
		started = append(started, p)
		reaches(t, a, b, deliveryTimeout)
	}
	for _, p := range started {
		select {
		case <-p.Done():
			t.Fatal("a process has ended: ", p.ExitStatus())
		default:
		}
	}
}
