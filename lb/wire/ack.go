package wire

import (
	"bytes"
	"syscall"
)

// A peer that uses Nagle's algorithm holds back a small write until its previous one is acknowledged. Linux acknowledges at once on a
// new connection, but after the socket has replied to something, it delays each ACK for 40 ms in the hope of another reply. A
// handshake is such a reply, so whatever the peer then sends in several writes would stall: the rest of the handshake, session
// tickets, the HTTP/2 preface, or the first request. weir therefore turns the delay off again while it sets up a connection.

// AcknowledgePromptly sends any pending ACK, and makes the socket acknowledge data at once until it next sends some.
func (s *Socket) AcknowledgePromptly() {
	_, _ = s.withFD(func(fd uintptr) (int, error) { // it fails for a Unix socket, which has no ACKs
		return 0, setOption(fd, syscall.IPPROTO_TCP, syscall.TCP_QUICKACK, 1)
	})
}

// startsTLSHandshake reports whether p begins with a handshake record (RFC 8446, 5.1).
func startsTLSHandshake(p []byte) bool { return bytes.HasPrefix(p, []byte{22, 3}) }

// maxHandshakeWrites covers the server's two flights in a handshake, even if the first arrives in two parts.
const maxHandshakeWrites = 3

// acknowledgeRelayedHandshake runs after a write to the client. During a TLS handshake that passes through the relay, the client's
// answer needs a prompt ACK, because the server's own does not reach it.
func (x *Relay) acknowledgeRelayedHandshake() {
	if (x.CarriesTLS || x.toClient.carriesTLS) && x.handshakeWrites < maxHandshakeWrites {
		x.handshakeWrites++
		x.Client.AcknowledgePromptly()
	}
}
