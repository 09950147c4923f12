package scenarios

import (
	"context"
	"crypto/tls"
	"io"
	"net/http"
	"strings"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/lb/lbtest"
)

// http3Overloads returns the overloads caused by QUIC packets and by HTTP/3 streams and frames.
func http3Overloads() []overload {
	get := lbtest.HTTP3Request("GET /")
	post := lbtest.HTTP3Request("POST /")
	send := func(frames string) func(*quic.Stream) {
		return func(s *quic.Stream) { _, _ = io.WriteString(s, frames) } // weir may have closed the connection
	}
	complete := func(frames string) func(*quic.Stream) {
		return func(s *quic.Stream) {
			send(frames)(s)
			s.Close()
			go io.Copy(io.Discard, s) //nolint:errcheck // it ends with the connection
		}
	}
	return []overload{
		{name: "QUIC Initial packets with random content", peers: 4, http3: true, client: sendJunkInitials},
		{name: "QUIC handshakes that never complete", peers: 4, http3: true, client: abandonQUICHandshakes},
		http3Overload("resets", 10, func(s *quic.Stream) {
			send(get)(s)
			s.CancelRead(0x10c)
			s.CancelWrite(0x10c)
		}),
		http3Overload("silent streams", 8, send("\x21")),
		http3Overload("endless request headers", 4, send(lbtest.HTTP3Frame(1, strings.Repeat("a", 16_000))[:15_000])),
		http3Overload("endless request bodies", 4, send(post+lbtest.HTTP3Data("x"))),
		http3Overload("empty frames", 10, send(post+strings.Repeat(lbtest.HTTP3Data(""), 100))),
		http3Overload("malformed requests", 5, complete(lbtest.HTTP3Request("GET /", "connection: close"))),
		http3Overload("streams that end inside a DATA frame", 10, complete(post+"\x00\x05four")),
		http3Overload("streams that are never read", 10, func(s *quic.Stream) {
			if s.StreamID() < 4*5 {
				send(lbtest.HTTP3Request("GET /large"))(s)
				s.Close()
			}
		}),
	}
}

// http3Overload returns an overload that opens streams continuously, as far as weir allows, and passes each to use.
func http3Overload(name string, peers int, use func(*quic.Stream)) overload {
	return overload{name: "HTTP3 " + name, peers: peers, http3: true, client: func(p *abusiveClient) {
		conn, err := quic.DialAddr(p, p.secure, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h3"}},
			&quic.Config{InitialStreamReceiveWindow: 4096})
		if err != nil {
			return
		}
		closeConn := func() { _ = conn.CloseWithError(0x100, "") } // never fails
		defer closeConn()
		defer context.AfterFunc(p, closeConn)() // unblocks writes
		for p.sleep(dripInterval / 5) {
			for range 10 {
				s, err := conn.OpenStreamSync(p)
				if err != nil {
					return
				}
				use(s)
			}
		}
	}}
}

// addHTTP3 adds two clients that use HTTP/3.
func (p *normalClients) addHTTP3(s *site) {
	for range 2 {
		transport := &http3.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, QUICConfig: &quic.Config{HandshakeIdleTimeout: harness.Timeout}}
		s.t.Cleanup(func() { transport.Close() })
		p.clients = append(p.clients, &http.Client{Transport: transport, Timeout: harness.Timeout})
		p.urls = append(p.urls, "https://"+s.secure+"/")
	}
}
