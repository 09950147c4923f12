// Command echo is the application in the pods of the Ingress tests. It also plays an authentication service, a default backend and a
// collector of traces.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/fcgi"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// echo describes each request in its response. Request headers that begin with X-Echo- shape that response.
type echo struct {
	name     string
	isSick   atomic.Bool
	mu       sync.Mutex
	recorded map[string]string // the requests, by their X-Record header
}

// main serves until SIGTERM, and then finishes its requests without any delay, as many applications do.
func main() {
	name, _ := os.Hostname()
	e := &echo{name: name, recorded: map[string]string{}}
	listen := func(port string) net.Listener {
		l, err := net.Listen("tcp", port)
		if err != nil {
			panic(err)
		}
		return l
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	protocols.SetHTTP2(true)
	protocols.SetUnencryptedHTTP2(true)
	secure := &http.Server{Handler: e, TLSConfig: &tls.Config{ClientAuth: tls.RequestClientCert}}
	plain := &http.Server{Handler: e, Protocols: protocols}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	go secure.ServeTLS(listen(":8443"), "/run/tls/tls.crt", "/run/tls/tls.key") //nolint:errcheck // it ends with the process
	go fcgi.Serve(listen(":9000"), e)                                           //nolint:errcheck // likewise
	go echoTCP(listen(":7000"))
	go echoUDP()
	go plain.Serve(listen(":8080")) //nolint:errcheck // likewise
	<-ctx.Done()
	_ = plain.Shutdown(context.Background()) // the kubelet has a deadline
}

func echoTCP(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer conn.Close()
			_, _ = io.Copy(conn, conn) // until the client closes
		}()
	}
}

func echoUDP() {
	conn, err := net.ListenPacket("udp", ":7000")
	for buf := make([]byte, 1500); err == nil; {
		var n int
		var from net.Addr
		n, from, err = conn.ReadFrom(buf)
		_, _ = conn.WriteTo(buf[:n], from) // the client would time out
	}
}

func (e *echo) record(id, text string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.recorded[id] += text
}

func (e *echo) describe(r *http.Request, body []byte) string {
	var b strings.Builder
	fmt.Fprintf(&b, "pod: %s\nrequest: %s %s %s\n> Host: %s\n", e.name, r.Method, r.URL.RequestURI(), r.Proto, r.Host)
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		fmt.Fprintf(&b, "> %s: %s\n", name, strings.Join(r.Header[name], ", "))
	}
	fmt.Fprintf(&b, "body: %d %v\nfrom: %s\n", len(body), r.TransferEncoding, r.RemoteAddr)
	if s := r.TLS; s != nil {
		fmt.Fprintf(&b, "tls: %s %s sni=%s\n", tls.VersionName(s.Version), tls.CipherSuiteName(s.CipherSuite), s.ServerName)
		for _, c := range s.PeerCertificates {
			fmt.Fprintf(&b, "client: %s\n", c.Subject.CommonName)
		}
	}
	if env := fcgi.ProcessEnv(r); len(env) > 0 {
		fmt.Fprintf(&b, "fastcgi: %v\n", env)
	}
	return b.String()
}

func (e *echo) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	wait := func(header string) {
		delay, _ := time.ParseDuration(r.Header.Get(header))
		select {
		case <-time.After(delay):
		case <-r.Context().Done():
		}
	}
	wait("X-Echo-Stall")
	body, _ := io.ReadAll(r.Body) // the length shows a failure
	text := e.describe(r, body)
	id := r.Header.Get("X-Record")
	if id != "" {
		e.record(id, text)
	}
	if e.serveSpecial(w, r, text, body) {
		return
	}
	wait("X-Echo-Delay")
	w.Header().Set("Content-Type", "text/plain")
	for _, line := range r.Header["X-Echo-Header"] {
		name, value, _ := strings.Cut(line, ": ")
		w.Header().Add(name, value)
	}
	if n, _ := strconv.Atoi(r.Header.Get("X-Echo-Header-Size")); n > 0 {
		w.Header().Set("X-Large", strings.Repeat("x", n))
	}
	if status, _ := strconv.Atoi(r.Header.Get("X-Echo-Status")); status > 0 {
		w.WriteHeader(status)
	}
	padding, _ := strconv.Atoi(r.Header.Get("X-Echo-Size"))
	if _, err := w.Write(append([]byte(text), bytes.Repeat([]byte(" "), padding)...)); err == nil && id != "" {
		e.record(id, "finished\n")
	}
}

// serveSpecial plays the roles other than the application's, and reports whether the request was for one.
func (e *echo) serveSpecial(w http.ResponseWriter, r *http.Request, text string, body []byte) bool {
	switch path := r.URL.Path; {
	case r.Header.Get("X-Code") != "": // a default backend
		status, _ := strconv.Atoi(r.Header.Get("X-Code"))
		w.WriteHeader(status)
		fmt.Fprint(w, text)
	case path == "/auth":
		w.Header().Set("X-User", "ann")
		w.Header().Set("Set-Cookie", "session=1")
		w.WriteHeader(map[string]int{"": 401, "good": 200, "bad": 403}[r.Header.Get("Authorization")])
	case path == "/health" && e.isSick.Load():
		w.WriteHeader(http.StatusInternalServerError)
	case path == "/_sick":
		e.isSick.Store(r.URL.RawQuery == "on")
	case path == "/_recorded":
		e.mu.Lock()
		defer e.mu.Unlock()
		fmt.Fprint(w, e.recorded[r.URL.RawQuery])
	case strings.HasPrefix(path, "/opentelemetry."):
		e.record("spans", string(body))
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		_, _ = w.Write(make([]byte, 5)) // an empty message
	case r.Header.Get("Upgrade") == "websocket":
		conn, buffered, err := http.NewResponseController(w).Hijack()
		if err == nil {
			defer conn.Close()
			fmt.Fprint(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n")
			_, _ = io.Copy(conn, buffered) // until the client closes
		}
	default:
		return false
	}
	return true
}
