package exchange

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

// startCall opens a gRPC call whose response has not begun.
func startCall(t *testing.T, clientProtocol, directives string) *exchange {
	x := cell{clientProtocol: clientProtocol, backendProtocol: "grpc", shape: twoWay}.connect(t, directives)
	x.client = x.conn.open(twoWay, -1)
	x.within("the first chunk", func() error { return send(x.client, chunkSize) })
	x.awaitBackend()
	return x
}

func forEachClient(t *testing.T, test func(t *testing.T, protocol string)) {
	t.Parallel()
	for _, protocol := range []string{"h1-tls", "h2", "h3"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			test(t, protocol)
		})
	}
}

func TestGRPCClientMayBeSilentWhileServerIs(t *testing.T) {
	testtier.Slow(t)
	forEachClient(t, func(t *testing.T, protocol string) {
		x := startCall(t, protocol, "client_body_timeout 20ms;")
		time.Sleep(100 * time.Millisecond)
		x.backend.respond(http.StatusOK, -1)
		time.Sleep(100 * time.Millisecond)
		x.transferRest(x.client, x.backend, restSize)
		x.transferRest(x.backend, x.client, restSize)
	})
}

func TestSilentGRPCCallEndsAtReadTimeout(t *testing.T) {
	forEachClient(t, func(t *testing.T, protocol string) {
		x := cell{clientProtocol: protocol, backendProtocol: "grpc"}.connect(t, "client_body_timeout 20ms; grpc_read_timeout 200ms;")
		start := time.Now()
		x.client = x.conn.open(twoWay, -1)
		x.expectClientError(http.StatusRequestTimeout)
		if took := time.Since(start); took < 200*time.Millisecond {
			t.Errorf("the call has ended after %v", took)
		}
		x.balancer.Errors.Await(t, "client timed out")
	})
}

func TestDefaultBodySizeLimitSparesStreams(t *testing.T) {
	const aboveDefault = 2 << 20
	forEachClient(t, func(t *testing.T, protocol string) {
		call := startCall(t, protocol, "")
		call.transferRest(call.client, call.backend, aboveDefault)

		c := cell{clientProtocol: protocol, backendProtocol: "h1", shape: twoWay}
		stream := c.start(t, "", -1)
		stream.transferRest(stream.client, stream.backend, aboveDefault)

		for _, limited := range []*exchange{c.connect(t, ""), startCall(t, protocol, "client_max_body_size 1m;")} {
			if limited.client == nil { // an upload of unknown length
				limited.client = limited.conn.open(twoWay, -1)
			}
			limited.flood(limited.client)
			limited.awaitBackend()
			limited.expectBackendError()
			limited.balancer.Errors.Await(t, "too large")
		}
	})
}

// TestEarlyResponseOutlastsUpload sends a response slowly while the upload times out behind it.
func TestEarlyResponseOutlastsUpload(t *testing.T) {
	testtier.Timed(t)
	for _, protocol := range []string{"h1", "h2", "h3"} {
		x := cell{clientProtocol: protocol, backendProtocol: "h1", shape: upload}.start(t, short("client_body_timeout"), largeSize)
		x.backend.respond(http.StatusOK, restSize)
		time.Sleep(shortTimeout * 3 / 2)
		x.transferRest(x.backend, x.client, restSize)
	}
}

// TestGoneWebSocketClientFreesSilentBackend closes a client's connection, which looks like a half-close.
func TestGoneWebSocketClientFreesSilentBackend(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	x := cell{clientProtocol: "h1", backendProtocol: "h1", shape: tunnel}.connect(t, "proxy_read_timeout 1h;")
	client := x.conn.(*http1Client)
	client.upgradeTo = "websocket"
	x.client = client.open(tunnel, -1)
	x.awaitBackend()
	x.backend.respond(http.StatusOK, -1)
	x.expectStatus(http.StatusOK)
	client.Close()
	x.expectCleanEnd(x.backend, 0)
	x.balancer.Access.Await(t, " 101 ")
}

func TestResetAfterHalfCloseEndsTunnel(t *testing.T) {
	t.Parallel()
	x := cell{clientProtocol: "h1", backendProtocol: "h1", shape: tunnel}.start(t, "proxy_read_timeout 1h;", -1)
	x.transferRest(x.client, x.backend, chunkSize)
	x.client.Reset()
	x.expectReleased("client prematurely closed")
}

// TestStalledUploadsBlockNoOtherStream fills the windows of many uploads that a backend has begun to read.
func TestStalledUploadsBlockNoOtherStream(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, protocol := range []string{"h2", "h3"} {
		c := cell{clientProtocol: protocol, backendProtocol: "h1", shape: upload}
		x := c.connect(t, "limit_conn_dry_run on;")
		var uploads []*countingWriter
		for range 20 {
			w := &countingWriter{Writer: x.conn.open(upload, endless)}
			uploads = append(uploads, w)
			inBackground(func() error { return send(w, endless) })
		}
		awaitStall(uploads...)
		x.expectSiblingServed()
	}
}

// awaitStall waits until the writers make no more progress, and returns how much they have written.
func awaitStall(writers ...*countingWriter) (total int64) {
	for before := int64(-1); total != before; before, total = total, totalOf(writers) {
		time.Sleep(300 * time.Millisecond)
	}
	return total
}

// The windows grow by what leaves weir, so a socket buffer of several megabytes must not pass for a backend that reads.
func TestStalledBackendHoldsBackClientEarly(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, protocol := range []string{"h2", "h3"} {
		for _, shape := range []shape{upload, tunnel} {
			t.Run(protocol+" "+string(shape), func(t *testing.T) {
				t.Parallel()
				x := cell{clientProtocol: protocol, backendProtocol: "h1", shape: shape}.start(t, "", endless)
				w := &countingWriter{Writer: x.client}
				inBackground(func() error { return send(w, endless) })
				if sent := awaitStall(w); sent > 2<<20 {
					t.Errorf("the client could send %d bytes", sent)
				}
			})
		}
	}
}

func TestHalfClosedTunnelYieldsItsLimitConnSlot(t *testing.T) {
	t.Parallel()
	x := cell{clientProtocol: "h1", backendProtocol: "h1", shape: tunnel}.start(t, "proxy_read_timeout 1h;", -1)
	x.transferRest(x.client, x.backend, chunkSize)
	x.balancer.Get("127.0.0.1:8081", "/slot")
	x.expectReleased("client prematurely closed")
}

// TestWebSocketThatSaysGoodbyeEndsCleanly resets the backend's connection after its Close frame, as a close with unread input does.
func TestWebSocketThatSaysGoodbyeEndsCleanly(t *testing.T) {
	t.Parallel()
	const closeFrame = "\x88\x05\x03\xe8bye"
	for _, protocol := range []string{"h2", "h3"} {
		x := cell{clientProtocol: protocol, backendProtocol: "h1", shape: tunnel}.start(t, "", -1)
		_, err := io.WriteString(x.backend, "\x81\x02hi"+closeFrame)
		must(t, err)
		x.backend.Reset()
		x.expectCleanEnd(x.client, int64(4+len(closeFrame)))
	}
}

// TestSilentClientOfTwoWayStreamMustBeReachable drops all packets for a client, while there is too little data to fill a buffer.
func TestSilentClientOfTwoWayStreamMustBeReachable(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, name := range []string{"h1", "h2", "h1 with events", "h2 with events"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			protocol, _, hasEvents := strings.Cut(name, " ")
			x := startCall(t, protocol, "client_body_timeout 100ms; send_timeout 3s; grpc_read_timeout 1h;")
			x.backend.respond(http.StatusOK, -1)
			x.expectStatus(http.StatusOK)
			x.clientOutage.dropPackets(t)
			if hasEvents {
				_, err := io.WriteString(x.backend, "event")
				must(t, err)
			}
			x.expectBackendError()
			x.expectReleased("client")
		})
	}
}
