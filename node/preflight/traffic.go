package preflight

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/stats"
	"github.com/weir-lb/weir/lb/wire"
)

const (
	// TrafficSampleInterval is how often TrafficMeter.Sample must be called.
	TrafficSampleInterval = 30 * time.Second
	// recentPeriod is how long traffic counts as recent.
	recentPeriod = 5 * time.Minute
)

// TrafficMeter knows the recent traffic of every virtual server, unlike the history of statistics, which has only the busiest
// ones and lags by a second. It is safe for concurrent use.
type TrafficMeter struct {
	Balancer *lb.Balancer
	Host     host.Host

	mu      sync.Mutex
	samples []map[stats.Key]uint64 // the cumulative requests of the servers that have any, oldest first
}

// Sample records the current counts.
func (m *TrafficMeter) Sample() {
	const maxSamples = int(recentPeriod/TrafficSampleInterval) + 1
	counts := m.serverRequests()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.samples = append(m.samples[max(len(m.samples)+1-maxSamples, 0):], counts)
}

func (m *TrafficMeter) serverRequests() map[stats.Key]uint64 {
	requests := map[stats.Key]uint64{}
	for key, counts := range m.Balancer.Stats(lb.StatsFilter{Kind: stats.Server, ActiveOnly: true}) {
		requests[key] = counts.Requests()
	}
	return requests
}

// traffic is what the virtual servers and ports of a node have received.
type traffic struct {
	requests map[stats.Key]uint64 // finished requests or sessions, by server
	period   string               // a phrase for the time that requests covers
	// The statistics count a session only when it ends, which may take days. These functions find the open ones.
	tcpConns    func() map[netip.AddrPort]int // by local address
	udpSessions func(server stats.Key) int
	// mayHaveIPv6Clients reports whether requests may have come over IPv6.
	mayHaveIPv6Clients func() bool
}

func (m *TrafficMeter) recent() traffic {
	t := traffic{
		requests:           m.serverRequests(),
		period:             "since the node started",
		tcpConns:           sync.OnceValue(establishedConns),
		udpSessions:        m.upstreamSessions,
		mayHaveIPv6Clients: sync.OnceValue(m.mayHaveIPv6Clients),
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Duration(len(m.samples))*TrafficSampleInterval <= recentPeriod {
		return t
	}
	t.period = "in the last 5 minutes"
	for key, before := range m.samples[0] {
		if t.requests[key] >= before { // otherwise the server was removed and added again
			t.requests[key] -= before
		}
	}
	return t
}

// mayHaveIPv6Clients reports whether the host has a routable IPv6 address, or one of the recent clients has an IPv6 address.
func (m *TrafficMeter) mayHaveIPv6Clients() bool {
	addrs, err := m.Host.InterfaceAddrs()
	isRoutable := func(a net.Addr) bool {
		prefix, ok := a.(*net.IPNet)
		return ok && prefix.IP.To4() == nil && prefix.IP.IsGlobalUnicast()
	}
	isIPv6Client := func(row stats.TopRow) bool { return strings.Contains(row.Client, ":") }
	return err != nil || slices.ContainsFunc(addrs, isRoutable) || slices.ContainsFunc(m.Balancer.TopClientsAndPaths(), isIPv6Client)
}

// upstreamSessions returns the number of open sessions of the upstreams that a stream server names.
func (m *TrafficMeter) upstreamSessions(server stats.Key) (n int) {
	route, _ := m.Balancer.Route(server)
	for _, name := range route.Upstreams {
		u := m.Balancer.Upstream(config.UpstreamKeyOf(config.InStream, name))
		if u == nil { // a reload has just removed it
			continue
		}
		for _, peer := range u.Pool().Status(wire.Now()).Peers {
			n += peer.ActiveRequests
		}
	}
	return n
}

// establishedConns counts the TCP connections of this network namespace by their local address.
func establishedConns() map[netip.AddrPort]int {
	conns := map[netip.AddrPort]int{}
	for _, name := range []string{"/proc/self/net/tcp", "/proc/self/net/tcp6"} {
		f, err := os.Open(name)
		if err != nil {
			continue // the kernel has no IPv6, or a sandbox hides the table
		}
		countEstablishedConns(conns, f)
		_ = f.Close() // it was only read
	}
	return conns
}

// countEstablishedConns adds the connections in a table of the kernel to counts. The table is not a snapshot: it repeats lines if other
// sockets change between two reads.
func countEstablishedConns(counts map[netip.AddrPort]int, table io.Reader) {
	seen := map[tcpConn]bool{}
	for lines := bufio.NewScanner(table); lines.Scan(); {
		if conn, ok := parseEstablishedConn(lines.Text()); ok && !seen[conn] {
			seen[conn] = true
			counts[conn.local]++
		}
	}
}

// tcpConn identifies a TCP connection.
type tcpConn struct{ local, remote netip.AddrPort }

// parseEstablishedConn returns the connection in a line of /proc/net/tcp or tcp6, if it is established.
func parseEstablishedConn(line string) (tcpConn, bool) {
	const stateEstablished = "01"
	fields := strings.Fields(line)
	if len(fields) < 4 || fields[3] != stateEstablished {
		return tcpConn{}, false
	}
	local, localOK := parseHexAddr(fields[1])
	remote, remoteOK := parseHexAddr(fields[2])
	return tcpConn{local: local, remote: remote}, localOK && remoteOK
}

// parseHexAddr parses an address and port of /proc/net/tcp or tcp6.
func parseHexAddr(text string) (netip.AddrPort, bool) {
	ipText, portText, _ := strings.Cut(text, ":")
	ip, ipErr := hex.DecodeString(ipText)
	port, portErr := strconv.ParseUint(portText, 16, 16)
	if ipErr != nil || portErr != nil {
		return netip.AddrPort{}, false
	}
	for word := ip; len(word) >= 4; word = word[4:] { // the kernel prints 32-bit words in host byte order
		binary.NativeEndian.PutUint32(word, binary.BigEndian.Uint32(word))
	}
	addr, ok := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(addr.Unmap(), uint16(port)), ok
}
