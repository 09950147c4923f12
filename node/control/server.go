package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

// MaxBody is the maximum size of a request body, in bytes.
const MaxBody = 64 << 10

// Options configures a Socket.
type Options struct {
	Path     string            // socket path
	Listener *net.UnixListener // existing listener, or nil for Open to create one
	Node     Node
	Process  Process
	Admin    Admin // if nil, the admin routes are disabled
	// Log receives one line for each rejected user and each internal error.
	Log func(text string)
}

// Socket is the server side of a control socket.
type Socket struct {
	o        Options
	listener *userListener
	http     *http.Server
	done     sync.WaitGroup
}

// Open creates the socket. Only root and the user of this process may connect. Connections wait until Serve is called.
func Open(o Options) (*Socket, error) {
	l := o.Listener
	if l == nil {
		var err error
		if l, err = listen(o.Path); err != nil {
			return nil, err
		}
	}
	owner := os.Geteuid()
	s := &Socket{o: o, listener: &userListener{l, func(uid int) bool { return uid == 0 || uid == owner }, func(user string) {
		o.Log(fmt.Sprintf("control socket: user %q may not use it", user))
	}}}
	s.http = &http.Server{
		Handler: s.routes(), ReadTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		ErrorLog: log.New(io.Discard, "", 0), // ignore broken connections; the handlers log their own errors
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			if v, ok := c.(*userConn); ok {
				ctx = context.WithValue(ctx, userKey{}, v.user)
			}
			return ctx
		},
	}
	return s, nil
}

// Serve starts serving in the background, until Close is called.
func (s *Socket) Serve() {
	s.done.Go(func() {
		if err := s.http.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			s.o.Log(fmt.Sprintf("control socket: %v", err))
		}
	})
}

// StopListening removes the socket so that another process can bind its path. Accepted connections are served until
// Close is called.
func (s *Socket) StopListening() error { return s.listener.close() }

// closeTimeout is how long Close waits for requests in flight.
const closeTimeout = time.Second

// Close removes the socket and waits briefly for requests in flight.
func (s *Socket) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.http.Close()
	}
	s.done.Wait()
	return errors.Join(err, s.listener.close()) // Serve may never have been called
}

// userKey is the context key for the name of the calling user.
type userKey struct{}

// endpoint handles a request. It returns the HTTP status and response body, or an error.
type endpoint func(w http.ResponseWriter, r *http.Request) (status int, resp any, err error)

type route struct {
	method, path string
	do           endpoint
}

// routes returns the handler for all routes.
func (s *Socket) routes() http.Handler {
	mux := http.NewServeMux()
	known := map[string][]string{} // methods by path
	for _, route := range append(s.adminRoutes(), []route{
		{"GET", "/v1/status", s.status},
		{"GET", "/v1/members", s.members},
		{"DELETE", "/v1/members/{node}", s.removeNode},
		{"GET", "/v1/members/{node}/process", s.processStatus},
		{"POST", "/v1/members/{node}/upgrade", s.upgradeNode},
		{"GET", "/v1/upstreams", s.upstreams},
		{"GET", "/v1/upstreams/{upstream}", s.upstream},
		{"POST", "/v1/upstreams/{upstream}/servers", s.addServer},
		{"PATCH", "/v1/upstreams/{upstream}/servers/{server}", s.editServer},
		{"DELETE", "/v1/upstreams/{upstream}/servers/{server}", s.removeServer},
		{"GET", "/v1/changes", s.changes},
		{"POST", "/v1/changes/{index}/undo", s.undo},
		{"GET", "/v1/requests/{request}", s.requestOutcome},
		{"POST", "/v1/cluster/transfer", s.transfer},
		{"POST", "/v1/cluster/leave", s.leave},
		{"POST", "/v1/cluster/recover", s.recover},
		{"POST", "/v1/cluster/keys/rotate", s.rotate},
		{"POST", "/v1/process/reload", s.reload},
		{"POST", "/v1/process/reopen", s.reopen},
		{"POST", "/v1/process/drain", s.drain},
		{"POST", "/v1/process/up", s.up},
		{"POST", "/v1/process/upgrade", s.upgrade},
		{"POST", "/v1/process/dismiss", s.stopOld},
	}...) {
		mux.HandleFunc(route.method+" "+route.path, s.handler(route.do))
		known[route.path] = append(known[route.path], route.method)
	}
	for path, methods := range known {
		mux.HandleFunc(path, s.handler(func(w http.ResponseWriter, r *http.Request) (int, any, error) {
			w.Header().Set("Allow", strings.Join(methods, ", "))
			return 0, nil, &Failure{Code: MethodNotAllowed, Text: fmt.Sprintf("%q takes %s, not %s", r.URL.Path, strings.Join(methods, " and "), r.Method)}
		}))
	}
	mux.HandleFunc("/", s.handler(func(_ http.ResponseWriter, r *http.Request) (int, any, error) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			return 0, nil, &Failure{Code: UnsupportedVersion, Text: fmt.Sprintf("%q: this version of weir has /v1/", r.URL.Path)}
		}
		return 0, nil, &Failure{Code: NotFound, Text: fmt.Sprintf("nothing is at %q", r.URL.Path)}
	}))
	return mux
}

// handler adapts an endpoint to an http.HandlerFunc that writes its result or error.
func (s *Socket) handler(do endpoint) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		limit := int64(MaxBody)
		if r.URL.Path == restorePath {
			limit = MaxBackup
		}
		r.Body = http.MaxBytesReader(w, r.Body, limit)
		status, resp, err := do(w, r)
		if err != nil {
			f := s.toFailure(r, err)
			if f.Code == NoQuorum {
				w.Header().Set("Retry-After", "2")
			}
			status, resp = f.Code.status(), failureBody{f}
		}
		if file, ok := resp.(rawBody); ok {
			w.Header().Set("Content-Type", "application/octet-stream")
			_, _ = w.Write(file) // the client verifies the checksum
			return
		}
		writeJSON(w, status, resp)
	}
}

// failureBody is the JSON body of an error response.
type failureBody struct {
	Error *Failure `json:"error"`
}

// toFailure converts any error to a Failure. It logs unexpected errors and reports them as InternalError.
func (s *Socket) toFailure(r *http.Request, err error) *Failure {
	var f *Failure
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &f):
		return f
	case errors.As(err, &large):
		return &Failure{Code: TooLarge, Text: fmt.Sprintf("more than %d bytes", large.Limit)}
	}
	s.o.Log(fmt.Sprintf("control socket: %s %q: %v", r.Method, r.URL.Path, err))
	return &Failure{Code: InternalError, Text: err.Error()}
}
