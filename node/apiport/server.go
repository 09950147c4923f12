// Package apiport serves the admin.Table over TLS on the addresses of the api_listen directives. It uses nothing of the balancer,
// so no version of the shared configuration can affect it.
//
//	server.go   the HTTP server, and its part in a binary upgrade
//	sockets.go  the listening sockets, which follow reloads
//	conn.go     the limits of connections
//	handler.go  authentication and routing
package apiport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/node/admin"
)

const (
	taskName = "API port"
	// headerTimeout bounds the TLS handshake, and then the header of each request.
	headerTimeout  = 10 * time.Second
	idleTimeout    = time.Minute
	maxHeaderBytes = 16 << 10
	// finishTimeout is how long an upgrade or a shutdown waits for the requests in flight.
	finishTimeout      = time.Second
	finishPollInterval = 5 * time.Millisecond
)

// Options configures a Server.
type Options struct {
	Table        *admin.Table
	Authenticate func(ctx context.Context, token string) (name string, role admin.Role, err error)
	// Certificate returns the chain for a client that has connected to local and asks for serverName.
	Certificate func(ctx context.Context, local netip.Addr, serverName string) (*tls.Certificate, error)
	Bind        func(*listen.AddressSpec) (*os.File, error)
	Log         *errorlog.Logger
	Tasks       *task.Supervisor
	Host        host.Host // a simulated one replaces Bind
}

// Server serves the API ports of a node. It has none until Prepare adds them, and accepts no connection until Serve is called.
// It is safe for concurrent use.
type Server struct {
	opts       Options
	httpServer *http.Server
	conns      connLimiter
	rejections errorlog.RejectionLogThrottle
	accepting  sync.WaitGroup
	serving    atomic.Bool // false while another process has the node's state

	mu      task.SlowMutex
	sockets []*socket
	closed  bool
}

// New returns a Server.
func New(o Options) *Server {
	s := &Server{opts: o}
	s.httpServer = &http.Server{
		Handler:                      http.HandlerFunc(s.serveHTTP),
		ReadTimeout:                  headerTimeout, // it does not limit a body that the handler reads; see bodyReader
		IdleTimeout:                  idleTimeout,
		MaxHeaderBytes:               maxHeaderBytes,
		DisableGeneralOptionsHandler: true,
		ErrorLog:                     log.New(io.Discard, "", 0), // ignore broken connections and failed handshakes
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connContextKey{}, c.(*tls.Conn).NetConn())
		},
	}
	return s
}

func (s *Server) tlsConfig() *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS12,
		NextProtos:             []string{"http/1.1"},
		SessionTicketsDisabled: true, // a resumed session would outlive a replaced identity
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			chain, err := s.opts.Certificate(hello.Context(), ipOf(hello.Conn.LocalAddr()), hello.ServerName)
			if err != nil {
				s.logRejection(hello.Conn.RemoteAddr().String(), err.Error())
			}
			return chain, err
		},
	}
}

// logRejection logs why a client was rejected, unless that has been logged recently. reason must not vary with the client's input.
func (s *Server) logRejection(from, reason string) {
	if text := s.rejections.Message(from, reason); text != "" {
		s.opts.Log.Logf(errorlog.Warn, 0, "API port: %s", text)
	}
}

// Serve starts accepting connections, for the first time or after Pause.
func (s *Server) Serve() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving.Store(true)
	s.httpServer.SetKeepAlivesEnabled(true)
	return s.startAccepting()
}

// startAccepting accepts on each socket that does not do so yet.
func (s *Server) startAccepting() error {
	var errs []error
	for _, socket := range s.sockets {
		if socket.listener != nil {
			continue
		}
		l, err := socket.newListener(s.opts.Host)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		socket.listener = l
		s.accepting.Go(func() {
			defer s.opts.Tasks.Recover(taskName)
			err := s.httpServer.Serve(tls.NewListener(limitedListener{l, s}, s.tlsConfig()))
			if !errors.Is(err, net.ErrClosed) && !errors.Is(err, http.ErrServerClosed) {
				s.opts.Log.Logf(errorlog.Alert, 0, "API port: %v", err)
			}
		})
	}
	return errors.Join(errs...)
}

// Pause stops accepting, and waits briefly for the requests in flight. The sockets stay open, so the kernel queues new connections
// for the other process of a binary upgrade, or for Serve.
func (s *Server) Pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, socket := range s.sockets {
		socket.stopAccepting()
	}
	s.accepting.Wait()
	s.httpServer.SetKeepAlivesEnabled(false)
	for deadline := time.Now().Add(finishTimeout); time.Now().Before(deadline); time.Sleep(finishPollInterval) {
		s.conns.closeIf(func(c *conn) bool { return c.isStreaming.Load() })
		if len(s.conns.list()) == 0 {
			break
		}
	}
	s.serving.Store(false)
}

// CloseSockets closes the listening sockets for good. Requests in flight continue.
func (s *Server) CloseSockets() {
	s.mu.Lock()
	defer s.mu.Unlock()
	closeSockets(s.sockets)
	s.sockets = nil
	s.closed = true
}

// Close closes the sockets and, after a brief wait for requests in flight, all connections.
func (s *Server) Close() error {
	s.CloseSockets()
	s.Pause()
	s.conns.closeIf(func(*conn) bool { return true })
	return nil
}
