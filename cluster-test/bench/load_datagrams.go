package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/testing/process"
)

// startEchoServers starts the UDP backends in one process on the load generator's CPUs.
func (b *bench) startEchoServers(ctx context.Context) (stop func(), err error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	args := []string{"-c", b.loadCPUs, self, "echo"}
	for i := range b.base.echoPorts {
		b.base.echoPorts[i], err = freePort()
		if err != nil {
			return nil, err
		}
		args = append(args, fmt.Sprintf("127.0.0.1:%d", b.base.echoPorts[i]))
	}
	echoes, err := process.Start(process.Options{Name: "echo", Program: "taskset", Args: args, LogFile: filepath.Join(b.dir, "echo.log")})
	if err != nil {
		return nil, err
	}
	stop = func() { echoes.Stop(syscall.SIGTERM, 3*time.Second) }
	if err := echoes.AwaitReady(ctx, 10*time.Second, func() error { return probeUDP(args[len(args)-1]) }); err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// echoMain implements "bench echo ADDRESS...", which echoes datagrams until ctx is done.
func echoMain(ctx context.Context, addrs []string) error {
	failed := make(chan error, len(addrs))
	for _, addr := range addrs {
		conn, err := net.ListenPacket("udp", addr)
		if err != nil {
			return err
		}
		go func() { failed <- echo(conn.(*net.UDPConn)) }()
	}
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return nil
	}
}

// burstSize is the size of each datagram in a burst. Its first byte counts the datagrams that follow.
const burstSize = 1200

// echo responds to a burst only once it is complete, so that all proxies get the same response pattern.
func echo(conn *net.UDPConn) error {
	if err := enableGSO(conn); err != nil {
		return err
	}
	buf := make([]byte, 1<<16)
	received := make(map[netip.AddrPort]int) // datagrams so far of incomplete bursts
	for {
		n, from, err := conn.ReadFromUDPAddrPort(buf)
		if err != nil {
			return err
		}
		if buf[0] > 0 {
			received[from]++
			continue
		}
		if len(received) > 0 {
			n *= min(1+received[from], 32)
			delete(received, from)
		}
		if _, err := conn.WriteToUDPAddrPort(buf[:n], from); err != nil {
			return err
		}
	}
}

// enableGSO makes the kernel split each write into datagrams of burstSize, as QUIC implementations do.
func enableGSO(conn *net.UDPConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	const udpSegment = 103 // UDP_SEGMENT
	var failed error
	err = raw.Control(func(fd uintptr) { failed = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_UDP, udpSegment, burstSize) })
	return cmp.Or(err, failed)
}

// probeUDP sends one datagram and reads the response.
func probeUDP(addr string) error {
	conn, err := net.Dial("udp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Second))
	datagram := make([]byte, 100)
	if _, err := conn.Write(datagram); err != nil {
		return err
	}
	_, err = conn.Read(datagram)
	return err
}

type udpClient struct {
	conn  *net.UDPConn
	times []time.Duration // latency of each response
	lost  int
	err   error
}

// run sends the next message once the previous one is fully answered. UDP may lose datagrams, so it waits only briefly
// for each.
func (a *udpClient) run(burst int, end time.Time) {
	message := make([]byte, max(100, burst*burstSize))
	for i := range burst {
		message[i*burstSize] = byte(burst - 1 - i)
	}
	response := make([]byte, burstSize)
	for now := time.Now(); now.Before(end) && a.err == nil; now = time.Now() {
		a.conn.SetReadDeadline(now.Add(100 * time.Millisecond))
		_, a.err = a.conn.Write(message)
		for missing := max(1, burst); missing > 0 && a.err == nil; missing-- {
			_, a.err = a.conn.Read(response)
			if errors.Is(a.err, os.ErrDeadlineExceeded) {
				a.lost = a.lost + missing
				a.err = nil
				break
			}
			a.times = append(a.times, time.Since(now))
		}
	}
}

// runDatagrams runs all UDP clients of a case for d.
func runDatagrams(addr string, c benchCase, d time.Duration) (loadResult, error) {
	to, err := net.ResolveUDPAddr("udp", addr)
	if err != nil {
		return loadResult{}, err
	}
	begin := time.Now()
	clients := make([]udpClient, c.conns)
	var all sync.WaitGroup
	for i := range clients {
		a := &clients[i]
		a.conn, err = net.DialUDP("udp", nil, to)
		if err != nil {
			return loadResult{}, err
		}
		defer a.conn.Close()
		if err := enableGSO(a.conn); err != nil {
			return loadResult{}, err
		}
		all.Go(func() { a.run(c.burst, begin.Add(d)) })
	}
	all.Wait()
	o := loadResult{Took: time.Since(begin)}
	var times []time.Duration
	for _, a := range clients {
		if a.err != nil {
			return o, a.err
		}
		o.Failed += a.lost
		times = append(times, a.times...)
	}
	slices.Sort(times)
	o.Requests = len(times)
	if o.Requests > 0 {
		o.P50 = times[o.Requests/2]
		o.P99 = times[o.Requests*99/100]
	}
	return o, nil
}
