package scenarios

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"net"
	"net/netip"
	"time"

	"github.com/quic-go/quic-go"
)

// sendJunkInitials sends Initial packets with random connection IDs, which cannot be decrypted.
func sendJunkInitials(p *abusiveClient) {
	conn, err := net.Dial("udp", p.secure)
	if err != nil {
		return
	}
	defer conn.Close()
	for packet := make([]byte, 1200); p.sleep(dripInterval / 5); {
		for range 50 {
			rand.Read(packet[6:14])
			copy(packet, "\xc0\x00\x00\x00\x01\x08") // version 1, a destination ID of 8 bytes
			copy(packet[14:], "\x00\x00\x44\x9e")    // no source ID, no token, 1,182 bytes
			conn.Write(packet)                       //nolint:errcheck // weir may have stopped
		}
	}
}

// deafConn discards what it receives, like a client with a forged source address.
type deafConn struct{ net.PacketConn }

func (c deafConn) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		if _, _, err := c.PacketConn.ReadFrom(b); err != nil {
			return 0, nil, err
		}
	}
}

func (deafConn) SetReadBuffer(int) error  { return nil }
func (deafConn) SetWriteBuffer(int) error { return nil }

// abandonQUICHandshakes sends valid ClientHello messages and ignores the responses.
func abandonQUICHandshakes(p *abusiveClient) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		return
	}
	defer conn.Close()
	transport := &quic.Transport{Conn: deafConn{conn}}
	defer transport.Close()
	for p.Err() == nil {
		ctx, cancel := context.WithTimeout(p, 5*time.Millisecond)
		// It times out.
		_, _ = transport.Dial(ctx, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(p.secure)),
			&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h3"}}, nil)
		cancel()
	}
}
