package control

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
)

// Options configures a Socket.
type Options struct {
	Host     host.Host         // the machine on which Open creates the socket
	Path     string            // socket path
	Listener *net.UnixListener // existing listener, or nil for Open to create one
	Table    *admin.Table
	// OwnerRole is the role of root and of the user of this process; admin.RoleLocal if empty.
	OwnerRole admin.Role
	// Log receives one line for each rejected user and each internal error.
	Log   func(text string)
	Tasks *task.Supervisor
	// Audit, if not nil, receives the rejected connections that are logged. The Table audits requests.
	Audit func(admin.Action)
}

// Socket is the server side of a control socket.
type Socket struct {
	table      *admin.Table
	log        func(text string)
	listener   *accessListener
	httpServer *http.Server
	serveWG    sync.WaitGroup
	tasks      *task.Supervisor
}

// Open creates the socket. Only root and the user of this process may connect. Connections wait until Serve is called.
func Open(o Options) (*Socket, error) {
	var l net.Listener = o.Listener
	if o.Listener == nil {
		var err error
		l, err = listen(o.Host, o.Path)
		if err != nil {
			return nil, err
		}
	}
	s := &Socket{table: o.Table, log: o.Log, tasks: o.Tasks}
	s.listener = newAccessListener(l, cmp.Or(o.OwnerRole, admin.RoleLocal), o.Log)
	if o.Audit != nil {
		s.listener.audit = func(user string, reason error) {
			caller := admin.Caller{Name: user, Source: admin.SourceSocket, Rejection: admin.Errorf(admin.Forbidden, "%v", reason)}
			go o.Tasks.Do("audit log", func() { o.Audit(admin.Action{Caller: caller, Name: "api.connect"}) }) // Accept must not wait
		}
	}
	s.httpServer = &http.Server{
		Handler: reportPanics(o.Tasks, http.HandlerFunc(s.serveHTTP)), ReadTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		ErrorLog: log.New(io.Discard, "", 0), // ignore broken connections; the handlers log their own errors
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(ctx, connContextKey{}, c)
		},
	}
	return s, nil
}

// reportPanics passes a panic of h to the supervisor, and then aborts the response. net/http would only log it to ErrorLog.
func reportPanics(tasks *task.Supervisor, h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := tasks.Run("control socket command", func() error {
			h.ServeHTTP(w, r)
			return nil
		})
		if err != nil {
			panic(http.ErrAbortHandler)
		}
	})
}

// Serve starts serving in the background, until Close is called.
func (s *Socket) Serve() {
	s.serveWG.Go(func() {
		defer s.tasks.Recover("control socket")
		if err := s.httpServer.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			s.log(fmt.Sprintf("control socket: %v", err))
		}
	})
}

// SetViewerGroup gives the members of a group the role viewer. The caller must make the socket's file accessible to them.
func (s *Socket) SetViewerGroup(group ViewerGroup) { s.listener.setViewerGroup(group) }

// StopListening removes the socket so that another process can bind its path. Accepted connections are served until
// Close is called.
func (s *Socket) StopListening() error { return s.listener.close() }

// closeTimeout is how long Close waits for requests in flight.
const closeTimeout = time.Second

// Close removes the socket and waits briefly for requests in flight.
func (s *Socket) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := s.httpServer.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.httpServer.Close()
	}
	s.serveWG.Wait()
	return errors.Join(err, s.listener.close()) // close the listener too, in case Serve was never called
}

// connContextKey is the context key for the *authenticatedConn of a request.
type connContextKey struct{}

// socketVersion is the first path segment of all requests.
const socketVersion = "v" + admin.Version

func (s *Socket) serveHTTP(w http.ResponseWriter, in *http.Request) {
	r := &admin.Request{Request: in, ResponseHeader: w.Header()}
	r.Caller = r.Context().Value(connContextKey{}).(*authenticatedConn).caller()
	r.Actor = r.Caller.Name
	if r.Caller.Rejection != nil {
		w.Header().Set("Connection", "close")
	}
	response, err := s.dispatch(r)
	if err != nil && admin.CodeOf(err) == "" {
		s.log(fmt.Sprintf("control socket: %s %q failed: %v", r.Method, r.URL.Path, err))
	}
	r.Respond(w, response, err)
}

func (s *Socket) dispatch(r *admin.Request) (any, error) {
	path := admin.SplitPath(r.URL.EscapedPath())
	if path[0] != socketVersion {
		return nil, admin.Errorf(admin.UnsupportedVersion, "unsupported control protocol version in %q; use version %s, at /%s/",
			r.URL.Path, admin.Version, socketVersion)
	}
	return s.table.Serve(r, path[1:])
}
