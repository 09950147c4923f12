package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
)

// http3Cases returns the HTTP/3 cases. Debian's nginx and HAProxy lack HTTP/3, so the reference is a minimal proxy on
// quic-go, the QUIC library that weir and Caddy use too.
func http3Cases() []benchCase {
	return []benchCase{
		{name: "h3-1k", description: "1 KB GET by HTTP/3, 4 connections of 16 streams", load: http3Load, conns: 4, streams: 16, path: "/1k", key: ecdsa},
		{name: "h3-100k", description: "100 KB GET by HTTP/3, 4 connections of 16 streams", load: http3Load, conns: 4, streams: 16, path: "/100k", key: ecdsa},
	}
}

// http3Proxies returns the minimal proxy, those of list that serve HTTP/3, and the bare server that is the baseline.
func http3Proxies(list []proxy) []proxy {
	quicGo := func(name string) proxy {
		return proxy{
			name: name, program: os.Args[0], args: func(conf string, _ setup) []string { return []string{name, conf} },
			conf: func(s setup) string {
				return fmt.Sprintf("%d %d %d %t %q", s.port, s.backends[0], s.backends[1], s.spliced, filepath.Join(s.ssl, string(s.key)+".pem"))
			},
		}
	}
	all := []proxy{quicGo("quic-go-proxy")}
	for _, p := range list {
		if p.name == "weir" || p.name == "before" || p.name == "caddy" {
			all = append(all, p)
		}
	}
	return append(all, quicGo("quic-go-baseline"))
}

// quicGoMain runs the minimal proxy or the bare server until ctx is done.
func quicGoMain(ctx context.Context, isProxy bool, args []string) error {
	if len(args) != 1 {
		return errors.New("a quic-go server needs the argument FILE")
	}
	p := &minimalHTTP3Proxy{idle: make(chan *backendConn, 512)}
	var port int
	var large bool
	var pemFile string
	conf, err := os.ReadFile(args[0])
	if err == nil {
		_, err = fmt.Sscanf(string(conf), "%d %d %d %t %q", &port, &p.ports[0], &p.ports[1], &large, &pemFile)
	}
	pair, pairErr := tls.LoadX509KeyPair(pemFile, pemFile)
	if err := cmp.Or(err, pairErr); err != nil {
		return err
	}
	ln, err := quic.ListenAddr(fmt.Sprintf("127.0.0.1:%d", port),
		&tls.Config{Certificates: []tls.Certificate{pair}, NextProtos: []string{http3.NextProtoH3}}, nil)
	if err != nil {
		return err
	}
	size := 1 << 10
	if large {
		size = 100 << 10
	}
	server := &http3.Server{Handler: p}
	response := appendHTTP3Frame(http3Headers(":status", "200"), frameData, make([]byte, size))
	for {
		conn, err := ln.Accept(ctx)
		switch {
		case err != nil:
			return nil // ctx is done
		case isProxy:
			go server.ServeQUICConn(conn) //nolint:errcheck // it ends with the connection
		default:
			go respondFixed(conn, response)
		}
	}
}

// respondFixed answers every stream with the same bytes, without parsing anything.
func respondFixed(conn *quic.Conn, response []byte) {
	for {
		s, err := conn.AcceptStream(context.Background())
		if err != nil {
			return
		}
		go func() {
			defer s.Close()
			io.Copy(io.Discard, s) //nolint:errcheck // the client counts failures
			s.Write(response)      //nolint:errcheck // likewise
		}()
	}
}

// minimalHTTP3Proxy forwards GET requests over keepalive connections. It has no timeouts, retries or limits, forwards no
// request headers, and relies on Content-Length.
type minimalHTTP3Proxy struct {
	ports [2]int
	dials atomic.Uint32
	idle  chan *backendConn
}

type backendConn struct {
	net.Conn
	r *bufio.Reader
}

// ServeHTTP implements http.Handler.
func (p *minimalHTTP3Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var c *backendConn
	select {
	case c = <-p.idle:
	default:
		conn, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", p.ports[p.dials.Add(1)%2]))
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		c = &backendConn{conn, bufio.NewReaderSize(conn, 64<<10)}
	}
	if c.forward(w, r) != nil {
		c.Close()
		panic(http.ErrAbortHandler)
	}
	p.idle <- c
}

func (c *backendConn) forward(w http.ResponseWriter, r *http.Request) error {
	if _, err := io.WriteString(c, "GET "+r.URL.Path+" HTTP/1.1\r\nHost: "+r.Host+"\r\n\r\n"); err != nil {
		return err
	}
	for {
		line, err := c.r.ReadSlice('\n')
		if err != nil {
			return err
		}
		line = bytes.TrimSpace(line)
		if len(line) == 0 {
			break
		}
		if name, value, ok := strings.Cut(string(line), ": "); ok && name != "Connection" {
			w.Header()[name] = []string{value}
		}
	}
	left, err := strconv.Atoi(w.Header().Get("Content-Length"))
	for left > 0 && err == nil {
		_, err = c.r.Peek(1)
		if err == nil {
			chunk, _ := c.r.Peek(min(left, c.r.Buffered())) // these bytes are buffered
			left -= len(chunk)
			_, err = w.Write(chunk)
			c.r.Discard(len(chunk)) //nolint:errcheck // likewise
		}
	}
	return err
}
