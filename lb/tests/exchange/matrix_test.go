package exchange

import (
	"context"
	"fmt"
	"net/http"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb/internal/window"
	"github.com/weir-lb/weir/lb/lbtest"
)

// shape says which bodies an exchange has.
type shape string

const (
	upload      shape = "upload"
	download    shape = "download"
	eventStream shape = "events"
	twoWay      shape = "two-way"
	tunnel      shape = "tunnel"
)

func (s shape) hasRequestBody() bool { return s != download && s != eventStream }

func (s shape) isDuplex() bool { return s == twoWay || s == tunnel }

// event is something that happens during an exchange.
type event struct {
	name   string
	shapes []shape // nil for all
	run    func(t *testing.T, c cell)
}

// cell is one combination of the matrix.
type cell struct {
	clientProtocol, backendProtocol string
	shape                           shape
	isBuffered                      bool
	event                           string
}

func (c cell) name() string {
	return fmt.Sprintf("%s,%s,%s,buffered=%v,%s", c.clientProtocol, c.backendProtocol, c.shape, c.isBuffered, c.event)
}

// isWebSocket reports whether the tunnel's own protocol shows a truncation, so that the backend needs no reset.
func (c cell) isWebSocket() bool { return c.shape == tunnel && !c.hasHTTP1Client() }

func (c cell) hasHTTP1Client() bool { return strings.HasPrefix(c.clientProtocol, "h1") }

// allCells returns the combinations that weir supports, without their events.
func allCells() (cells []cell) {
	for _, client := range []string{"h1", "h1-tls", "h2", "h3"} {
		for _, backend := range []string{"h1", "h2", "grpc", "fastcgi"} {
			for _, shape := range []shape{upload, download, eventStream, twoWay, tunnel} {
				if shape == tunnel && backend != "h1" {
					continue
				}
				c := cell{clientProtocol: client, backendProtocol: backend, shape: shape}
				cells = append(cells, c)
				if backend != "grpc" && shape != tunnel {
					c.isBuffered = true
					cells = append(cells, c)
				}
			}
		}
	}
	return cells
}

// TestExchangeMatrix runs each event in each kind of exchange. It needs real time, because the simulated network has neither QUIC
// nor TCP resets. Most of that time is spent waiting, so many cells run at once.
func TestExchangeMatrix(t *testing.T) {
	testtier.Timed(t)
	events := []event{
		{name: "client-is-quiet", run: clientIsQuiet},
		{name: "backend-is-quiet", run: backendIsQuiet},
		{name: "client-stops-reading", shapes: []shape{download, eventStream, twoWay, tunnel}, run: clientStopsReading},
		{name: "backend-stops-reading", shapes: []shape{upload, twoWay, tunnel}, run: backendStopsReading},
		{name: "client-half-closes", run: clientHalfCloses},
		{name: "backend-half-closes", run: backendHalfCloses},
		{name: "client-resets", run: clientResets},
		{name: "backend-resets", run: backendResets},
		{name: "client-vanishes", run: clientVanishes},
		{name: "backend-vanishes", run: backendVanishes},
		{name: "timeout", run: bothAreQuiet},
		{name: "body-too-large", shapes: []shape{twoWay}, run: bodyIsTooLarge},
	}
	var running sync.WaitGroup
	slots := make(chan struct{}, 12)
	for _, c := range allCells() {
		for _, e := range events {
			if e.shapes != nil && !slices.Contains(e.shapes, c.shape) {
				continue
			}
			c.event = e.name
			slots <- struct{}{}
			cell := c
			running.Go(func() {
				defer func() { <-slots }()
				pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("cell", cell.name())))
				t.Run(cell.name(), func(t *testing.T) { e.run(t, cell) })
			})
		}
	}
	running.Wait()
	lbtest.Await(t, func() bool { return window.Used() == 0 }, func() string { return fmt.Sprint(window.Used(), " bytes of windows remain") })
}

func short(directive string) string {
	return fmt.Sprintf("%s %dms;", directive, shortTimeout.Milliseconds())
}

// complete ends the open directions cleanly, the client's first, and checks that nothing is lost.
func (x *exchange) complete() {
	x.t.Helper()
	switch {
	case x.shape == upload:
		sent := inBackground(func() error { return sendAndEnd(x.client, restSize) })
		x.awaitBackend()
		x.expectCleanEnd(x.backend, restSize)
		x.within("sending the upload", func() error { return <-sent })
		x.backend.respond(http.StatusOK, restSize)
		x.expectStatus(http.StatusOK)
	case x.shape.isDuplex():
		x.transferRest(x.client, x.backend, restSize)
	}
	x.transferRest(x.backend, x.client, restSize)
	x.expectReleased("")
}

// passChunksPastTimeout keeps one direction busy for longer than shortTimeout.
func (x *exchange) passChunksPastTimeout(from, to peer) {
	x.t.Helper()
	for end := time.Now().Add(shortTimeout * 3 / 2); time.Now().Before(end); time.Sleep(shortTimeout / 10) {
		x.within("a chunk while the other direction is quiet", func() error { return pass(from, to) })
	}
}

// clientIsQuiet checks that client_body_timeout does not apply to a client that owes no data.
func clientIsQuiet(t *testing.T, c cell) {
	switch c.shape {
	case upload, download:
		x := c.start(t, "", chunkSize+restSize)
		x.expectSiblingServed()
		x.complete()
	default:
		x := c.start(t, short("client_body_timeout"), -1)
		x.passChunksPastTimeout(x.backend, x.client)
		x.expectSiblingServed()
		x.complete()
	}
}

// backendIsQuiet checks that the read timeout waits for a client that is sending, and that send_timeout does not apply.
func backendIsQuiet(t *testing.T, c cell) {
	if !c.shape.isDuplex() {
		x := c.start(t, short("send_timeout")+short("MODULE_send_timeout"), chunkSize+restSize)
		x.expectSiblingServed()
		time.Sleep(shortTimeout * 3 / 2)
		x.complete()
		return
	}
	x := c.start(t, short("MODULE_read_timeout"), -1)
	x.passChunksPastTimeout(x.client, x.backend)
	x.complete()
}

// flood sends until a write fails. It returns a function that waits for that.
func (x *exchange) flood(from peer) (awaitFailure func()) {
	result := inBackground(func() error { return send(from, endless) })
	return func() {
		x.t.Helper()
		x.within(fmt.Sprintf("the failure of a write at %T", from), func() error {
			<-result
			return nil
		})
	}
}

func clientStopsReading(t *testing.T, c cell) {
	x := c.start(t, short("send_timeout"), endless)
	awaitFailure := x.flood(x.backend)
	x.expectSiblingServed()
	awaitFailure()
	x.expectReleased("client timed out")
	x.expectClientError(http.StatusBadRequest)
	x.expectSiblingServed()
}

func clientVanishes(t *testing.T, c cell) {
	if c.shape == upload {
		x := c.start(t, short("client_body_timeout"), largeSize)
		x.expectSiblingServed() // a QUIC write returns before it is sent, and no backend confirms a buffered request
		x.clientOutage.hasBegun.Store(true)
		x.expectBackendError()
		x.expectReleased("client timed out")
		return
	}
	x := c.start(t, short("send_timeout"), endless)
	x.clientOutage.hasBegun.Store(true)
	x.flood(x.backend)()
	x.expectReleased("client timed out")
}

// startStalledRequest opens an exchange whose client sends more than the backend reads.
func (c cell) startStalledRequest(t *testing.T) *exchange {
	x := c.start(t, short("MODULE_send_timeout"), chunkSize+largeSize)
	if c.shape == upload {
		inBackground(func() error { return sendAndEnd(x.client, largeSize) })
	} else {
		x.flood(x.client)
	}
	x.awaitBackend()
	return x
}

func backendStopsReading(t *testing.T, c cell) {
	x := c.startStalledRequest(t)
	x.expectSiblingServed()
	x.expectReleased("upstream timed out")
	x.expectBackendError()
	if c.shape != tunnel || !c.hasHTTP1Client() { // there, the failed write has taken the error
		x.expectClientError(http.StatusGatewayTimeout)
	}
	x.expectSiblingServed()
}

func backendVanishes(t *testing.T, c cell) {
	var x *exchange
	if c.shape == upload {
		x = c.startStalledRequest(t)
	} else {
		x = c.start(t, short("MODULE_read_timeout"), endless)
	}
	x.backendOutage.hasBegun.Store(true)
	x.expectTimeoutAtClient()
	x.expectReleased("upstream timed out")
	x.expectSiblingServed()
}

// expectTimeoutAtClient is expectClientError, except for an idle HTTP/1 tunnel. That has lost nothing, and ends with a FIN.
func (x *exchange) expectTimeoutAtClient() {
	x.t.Helper()
	if x.shape == tunnel && x.hasHTTP1Client() {
		x.expectCleanEnd(x.client, 0)
		return
	}
	x.expectClientError(http.StatusRequestTimeout)
}

func bothAreQuiet(t *testing.T, c cell) {
	directive := "MODULE_read_timeout"
	message := "upstream timed out"
	if c.shape == upload {
		directive = "client_body_timeout"
		message = "client timed out"
	}
	x := c.start(t, short(directive), largeSize)
	x.expectSiblingServed()
	x.expectTimeoutAtClient()
	if c.shape == tunnel {
		x.expectCleanEnd(x.backend, 0)
	} else {
		x.expectBackendError()
	}
	x.expectReleased(message)
}

func clientHalfCloses(t *testing.T, c cell) {
	x := c.start(t, "", chunkSize+restSize)
	conn, isHTTP1 := x.client.(*http1Client)
	if !isHTTP1 || c.shape.isDuplex() {
		x.complete()
		return
	}
	must(t, conn.peerConn.CloseWrite()) // outside a tunnel, that is a disconnect
	x.expectBackendError()
	x.expectClientError(http.StatusBadRequest)
	x.expectReleased("client prematurely closed")
}

func backendHalfCloses(t *testing.T, c cell) {
	x := c.start(t, "", chunkSize+largeSize)
	switch c.shape {
	case upload: // an early response
		inBackground(func() error { return sendAndEnd(x.client, largeSize) })
		x.awaitBackend()
		x.backend.respond(http.StatusRequestEntityTooLarge, chunkSize)
		x.transferRest(x.backend, x.client, chunkSize)
		x.expectStatus(http.StatusRequestEntityTooLarge)
	case download:
		must(t, x.backend.CloseWrite())
		x.expectClientError(http.StatusBadGateway)
		x.expectReleased("upstream")
		return
	case tunnel:
		x.transferRest(x.backend, x.client, restSize)
		x.transferRest(x.client, x.backend, restSize)
	default:
		x.transferRest(x.backend, x.client, restSize)
	}
	if c.shape == twoWay { // the response has ended the exchange, and the rest of the request is discarded
		_ = x.client.CloseWrite()
	}
	x.expectReleased("")
	x.expectSiblingServed()
}

func clientResets(t *testing.T, c cell) {
	x := c.start(t, "", largeSize)
	x.expectSiblingServed() // by now, the balancer has the request, unless QUIC has let the sibling overtake it
	if c.clientProtocol == "h3" && c.shape == upload {
		x.awaitCondition("the request", x.hasRequestGoroutine)
	}
	x.client.Reset()
	x.expectBackendError()
	x.expectReleased("client prematurely closed")
	x.expectSiblingServed()
}

func backendResets(t *testing.T, c cell) {
	x := c.start(t, "", chunkSize+restSize)
	if c.shape == upload && c.isBuffered {
		x.within("the upload", func() error { return sendAndEnd(x.client, restSize) })
		x.awaitBackend()
	}
	x.backend.Reset()
	x.expectClientError(http.StatusBadGateway)
	x.expectReleased("upstream")
	x.expectSiblingServed()
}

// bodyIsTooLarge exceeds a client_max_body_size that the configuration sets, while the response is running.
func bodyIsTooLarge(t *testing.T, c cell) {
	x := c.start(t, "client_max_body_size 20k;", -1)
	_ = send(x.client, chunkSize) // the balancer may react before the last write
	x.expectClientError(http.StatusBadRequest)
	x.expectBackendError()
	x.expectReleased("too large")
}
