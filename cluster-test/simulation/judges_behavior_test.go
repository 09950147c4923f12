package simulation

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// behavior is how a server responds to a kind of request.
type behavior struct {
	name        string
	request     request
	serve       http.HandlerFunc
	isUsual     bool   // all servers have always behaved so
	readTimeout string // the default is 1s
}

var shortBody = behavior{name: "short body", serve: respondThen(abort, "Content-Length", "5000")}

// serverFailures are the server's fault.
var serverFailures = []behavior{
	{name: "500", serve: respondWithStatus(500)},
	{name: "501 to GET", serve: respondWithStatus(501)},
	{name: "closed before the header", serve: abort},
	{name: "no header in time", serve: awaitDisconnect},
	{name: "invalid length", serve: respondRaw("HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n")},
	shortBody,
	{name: "short large body", serve: respondRaw("HTTP/1.1 200 OK\r\nContent-Length: 500000\r\n\r\n" + strings.Repeat("x", 70<<10))},
	{name: "no last chunk", serve: respondThen(abort)},
	{name: "invalid chunk", serve: respondRaw("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\nzz\r\n")},
	{name: "stalled body", serve: respondThen(awaitDisconnect, "Content-Length", "5000")},
	{name: "gRPC INTERNAL", request: grpcCall, serve: grpcTrailer("13")},
	{name: "gRPC UNAVAILABLE at once", request: grpcCall, serve: grpcTrailersOnly("14")},
	{name: "gRPC DEADLINE_EXCEEDED early", request: grpcCallWithin("5S"), serve: grpcTrailer("4")},
	{name: "gRPC without status", request: grpcCall, serve: respondThen(func(http.ResponseWriter, *http.Request) {}, "Content-Type", grpcType)},
	{name: "gRPC call with a deadline stalls", request: grpcCallWithin("8S"), serve: respondThen(awaitDisconnect, "Content-Type", grpcType)},
	{name: "gRPC stream reset", request: grpcCall, serve: respondThen(abort, "Content-Type", grpcType)},
}

// healthyBehaviors look like failures, but are not the server's.
var healthyBehaviors = []behavior{
	{name: "404", serve: respondWithStatus(404)},
	{name: "501 to another method", request: request{method: "PROPFIND"}, serve: respondWithStatus(501)},
	{name: "client leaves before the header", request: request{timeout: time.Millisecond}, serve: awaitDisconnect},
	{name: "client leaves the body", request: request{timeout: 20 * time.Millisecond}, serve: respondThen(awaitDisconnect)},
	{name: "idle event stream", serve: respondThen(awaitDisconnect, "Content-Type", "text/event-stream")},
	{name: "idle NDJSON stream", serve: respondThen(awaitDisconnect, "Content-Type", "application/x-ndjson")},
	{name: "idle gRPC stream", request: grpcCall, serve: respondThen(awaitDisconnect, "Content-Type", grpcType)},
	{name: "gRPC NOT_FOUND", request: grpcCall, serve: grpcTrailer("5")},
	{name: "gRPC UNIMPLEMENTED", request: grpcCall, serve: grpcTrailersOnly("12")},
	{name: "gRPC deadline of the caller", request: grpcCallWithin("1n"), serve: func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Millisecond)
		grpcTrailer("4")(w, r)
	}},
}

const grpcType = "application/grpc"

func grpcCallWithin(timeout string) request {
	call := grpcCall
	call.grpcTimeout = timeout
	return call
}

func serveWell(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Content-Type") == grpcType {
		grpcTrailer("0")(w, r)
	}
}

func abort(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func awaitDisconnect(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

func respondWithStatus(status int) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }
}

// respondThen sends the status 200, an optional header and 100 bytes, and then calls next.
func respondThen(next http.HandlerFunc, header ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if header != nil {
			w.Header().Set(header[0], header[1])
		}
		fmt.Fprintf(w, "%100s", "")
		_ = http.NewResponseController(w).Flush() // weir may have gone
		next(w, r)
	}
}

// respondRaw sends bytes, and closes the connection.
func respondRaw(response string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			_, _ = io.WriteString(conn, response) // weir may have gone
			conn.Close()
		}
	}
}

func grpcTrailer(status string) http.HandlerFunc {
	setStatus := func(w http.ResponseWriter, _ *http.Request) { w.Header().Set(http.TrailerPrefix+"Grpc-Status", status) }
	return respondThen(setStatus, "Content-Type", grpcType)
}

func grpcTrailersOnly(status string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", grpcType)
		w.Header().Set("Grpc-Status", status)
	}
}
