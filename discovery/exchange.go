package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/miekg/dns"
)

// ednsUDPSize is the advertised EDNS UDP payload size. It avoids fragmentation on all common paths.
const ednsUDPSize = 1232

var errNoResponse = errors.New("timed out waiting for a DNS response")

// queryServer sends one query to one name server over UDP, and retries over TCP if the response is truncated. If the
// server does not support EDNS, it retries without.
func (r *Resolver) queryServer(ctx context.Context, server string, q *dns.Msg) (*dns.Msg, error) {
	m, err := r.roundTrip(ctx, "udp", server, q)
	if err == nil && (m.Rcode == dns.RcodeFormatError || m.Rcode == dns.RcodeNotImplemented) && q.IsEdns0() != nil {
		noEDNS := *q
		noEDNS.Extra = nil
		q = &noEDNS
		m, err = r.roundTrip(ctx, "udp", server, q)
	}
	if err == nil && m.Truncated {
		return r.roundTrip(ctx, "tcp", server, q)
	}
	return m, err
}

// roundTrip sends a query on a new socket, so that a spoofer also has to guess the source port. Unlike dns.Client, it
// ignores packets that do not match the query and keeps waiting.
func (r *Resolver) roundTrip(ctx context.Context, network, server string, q *dns.Msg) (*dns.Msg, error) {
	c, err := r.host.Dial(ctx, network, server)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })() // fails only if c is already closed
	framed := dns.Conn{Conn: c, UDPSize: 4096}                                    // 4096, because some name servers exceed the EDNS UDP size that we advertise
	if err := framed.WriteMsg(q); err != nil {
		return nil, err
	}
	for ignored := 0; ; ignored++ {
		packet, err := framed.ReadMsgHeader(nil)
		if err != nil && !errors.Is(err, dns.ErrShortRead) {
			return nil, readError(ctx, err, ignored)
		}
		if m, ok := parseResponse(q, packet); ok {
			return m, nil
		}
	}
}

// readError returns the error for a DNS query that got no valid response: a timeout if ctx is done, and otherwise err.
// ignored is the number of invalid packets received.
func readError(ctx context.Context, err error, ignored int) error {
	switch {
	case ctx.Err() == nil:
		return err
	case ignored > 0:
		return fmt.Errorf("%w; ignored %d invalid packets", errNoResponse, ignored)
	}
	return errNoResponse
}

// parseResponse parses a packet and reports whether it is a response to q. A truncated response need not parse
// completely.
func parseResponse(q *dns.Msg, packet []byte) (*dns.Msg, bool) {
	m := &dns.Msg{}
	err := m.Unpack(packet)
	return m, isResponseTo(q, m) && (err == nil || m.Truncated)
}

// probeRoute reports whether this machine has a route to an address. Connecting a UDP socket sends nothing.
func (r *Resolver) probeRoute(ctx context.Context, to netip.Addr) bool {
	const discardPort = 9
	c, err := r.host.Dial(ctx, "udp", netip.AddrPortFrom(to, discardPort).String())
	return err == nil && c.Close() == nil
}
