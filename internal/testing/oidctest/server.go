package oidctest

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/examples/selfsigned"
)

// Server serves a Provider with HTTPS.
type Server struct {
	*Provider
	CAFile string
	server *http.Server
}

// Serve starts a provider on l, whose address must be an IP address. It writes the certificate to dir.
func Serve(l net.Listener, dir string) (*Server, error) {
	host, _, _ := net.SplitHostPort(l.Addr().String()) // a TCP address has a port
	pair, err := selfsigned.Generate(selfsigned.ECDSA, host)
	if err != nil {
		return nil, err
	}
	if err := pair.Write(dir, "provider"); err != nil {
		return nil, err
	}
	certificate, err := tls.X509KeyPair(pair.Certificate, pair.Key)
	if err != nil {
		return nil, err
	}
	s := &Server{Provider: NewProvider("https://" + l.Addr().String()), CAFile: filepath.Join(dir, "provider.crt")}
	s.server = &http.Server{Handler: s.Provider, ErrorLog: log.New(io.Discard, "", 0)}
	go s.server.Serve(tls.NewListener(l, &tls.Config{Certificates: []tls.Certificate{certificate}})) //nolint:errcheck // it ends with Close
	return s, nil
}

// Start serves a provider on loopback until the test ends.
func Start(tb testing.TB) *Server {
	tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	s, err := Serve(l, tb.TempDir())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(s.Close)
	return s
}

// Close stops the server.
func (s *Server) Close() { s.server.Close() }

// Block returns an oidc_provider block for the server, with further directives.
func (s *Server) Block(name, more string) string {
	const format = "oidc_provider %s { issuer %s; client_id %s; client_secret %q; ssl_trusted_certificate %s; %s }"
	return fmt.Sprintf(format, name, s.Issuer, ClientID, ClientSecret, s.CAFile, more)
}
