package proxy

import (
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/http2"
)

// decliningPeer is an HTTP/2 server that declines requests without processing them, and echoes the size of the others' bodies.
type decliningPeer struct {
	*peer
	toDecline atomic.Int32
	declined  chan struct{}
}

// newDecliningPeer declines each request after it has received afterBytes of its body.
func newDecliningPeer(t *testing.T, afterBytes int, decline func(stream uint32) []byte) *decliningPeer {
	t.Helper()
	p := &decliningPeer{declined: make(chan struct{}, 100)}
	p.peer = newPeer(t, func(w *rawConn) {
		c := &frameConn{Conn: w.Conn}
		if _, err := io.ReadFull(c, make([]byte, len(http2.Preface))); err != nil {
			return
		}
		c.send(http2.AppendSettings(nil))
		bodies := map[uint32][]byte{}
		var lastDeclined uint32
		for h, payload, ok := c.readFrame(); ok; h, payload, ok = c.readFrame() {
			if h.Type != http2.FrameData || h.Stream <= lastDeclined {
				continue
			}
			bodies[h.Stream] = append(bodies[h.Stream], payload...)
			if len(payload) > 0 {
				n := int32(len(payload))
				c.send(http2.AppendWindowUpdate(http2.AppendWindowUpdate(nil, 0, n), h.Stream, n))
			}
			switch body := bodies[h.Stream]; {
			case len(body) >= afterBytes && p.toDecline.Load() > 0:
				p.toDecline.Add(-1)
				lastDeclined = h.Stream
				c.send(decline(h.Stream))
				p.declined <- struct{}{}
			case h.Has(http2.FlagEndStream):
				c.respond(h.Stream, 200, "x-body", fmt.Sprintf("%d %.20s", len(body), body))
			}
		}
	})
	return p
}

var waysToDecline = map[string]func(stream uint32) []byte{
	"GOAWAY":         func(uint32) []byte { return http2.AppendGoAway(nil, 0, http2.NoError) },
	"REFUSED_STREAM": func(stream uint32) []byte { return http2.AppendRSTStream(nil, stream, http2.RefusedStream) },
}

const streamedPost = "POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"

func encodeChunk(data string) string { return fmt.Sprintf("%x\r\n%s\r\n", len(data), data) }

// The client sends the rest of its body only after the peers have declined, as in a streaming gRPC call.
func TestUnprocessedStreamedRequestIsResent(t *testing.T) {
	t.Parallel()
	passes := []string{"grpc_pass u", "proxy_pass http://u; proxy_http_version 2; proxy_request_buffering off"}
	for name, decline := range waysToDecline {
		for _, pass := range passes {
			for _, times := range []int32{1, 2, 3} { // after the third, the request goes to the next server
				t.Run(fmt.Sprint(name, " ", pass[:4], " ", times), func(t *testing.T) {
					t.Parallel()
					p := newDecliningPeer(t, 1, decline)
					servers := strings.Repeat("server "+p.String()+" max_fails=0; ", 2)
					f := start(t, "upstream u { "+servers+"} server { listen LISTEN; location / { "+pass+"; } }")
					c := f.dial()
					for range 2 { // the client's connection stays usable
						p.toDecline.Store(times)
						c.send(streamedPost + encodeChunk("first "))
						for range times {
							awaitSignal(t, p.declined)
						}
						c.send(encodeChunk("second") + encodeChunk(""))
						if header, _ := c.readMessage(); headerValues(header, "X-Body") != "12 first second" {
							t.Fatalf("%s\n%s", header, f.log)
						}
					}
				})
			}
		}
	}
}

func TestUnprocessedRequestDoesNotDisableServer(t *testing.T) {
	t.Parallel()
	const tooLarge = 512 << 10
	for name, decline := range waysToDecline {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newDecliningPeer(t, tooLarge, decline)
			f := start(t, "upstream u { server "+p.String()+"; server "+p.String()+"; } server { listen LISTEN; location / { grpc_pass u; } }")
			for range 2 {
				p.toDecline.Store(1)
				c := f.dial()
				c.send(streamedPost + encodeChunk(strings.Repeat("x", tooLarge)))
				if header := c.readHeader(); status(header) != "502 Bad Gateway" {
					t.Fatalf("a body that was not kept: %s\n%s", header, f.log)
				}
			}
			c := f.dial()
			c.send(streamedPost + encodeChunk("next") + encodeChunk(""))
			if header := c.readHeader(); status(header) != "200 OK" {
				t.Errorf("%s\n%s", header, f.log)
			}
		})
	}
}

// The first upload is still waiting for the client when the request fails.
func TestResendWithoutServerEndsTheRequest(t *testing.T) {
	t.Parallel()
	p := newDecliningPeer(t, 1, waysToDecline["GOAWAY"])
	p.toDecline.Store(3)
	f := start(t, "server { listen LISTEN; location / { grpc_pass "+p.String()+"; } }")
	c := f.dial()
	c.send(streamedPost + encodeChunk("first"))
	if header := c.readHeader(); status(header) != "502 Bad Gateway" || headerValues(header, "Connection") != "close" {
		t.Errorf("%s\n%s", header, f.log)
	}
}

func awaitSignal(t *testing.T, c <-chan struct{}) {
	t.Helper()
	select {
	case <-c:
	case <-time.After(testTimeout):
		t.Fatal("the peer did not get the request")
	}
}

// A burst fills each new connection before the peer's limits are known.
func TestBurstBeyondThePeersLimitsSucceeds(t *testing.T) {
	t.Parallel()
	for name, decline := range map[string]func(stream uint32) []byte{
		"one request per connection": func(uint32) []byte { return http2.AppendGoAway(nil, 1, http2.NoError) },
		"one stream per connection":  waysToDecline["REFUSED_STREAM"],
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const burst = 40
			var accepted atomic.Int32
			allAccepted := make(chan struct{})
			p := newFramePeer(t, func(c *frameConn, _ int, stream uint32) {
				if stream > 1 {
					c.send(decline(stream))
					return
				}
				if accepted.Add(1) == burst {
					close(allAccepted)
				}
				go func() {
					select {
					case <-allAccepted:
						c.respond(1, 200)
					case <-t.Context().Done():
					}
				}()
			})
			f := start(t, "server { listen LISTEN; location / { grpc_pass "+p.String()+"; } }")
			responses := make(chan string, burst)
			for range burst {
				c := f.dial()
				c.send(streamedPost + encodeChunk("call") + encodeChunk(""))
				go func() { responses <- c.readHeader() }()
			}
			for range burst {
				if header := <-responses; status(header) != "200 OK" {
					t.Fatalf("%s\n%s", header, f.log)
				}
			}
		})
	}
}
