package control

import (
	"bytes"
	"context"
	"encoding/json"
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

	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// Options configures a Socket.
type Options struct {
	Path     string            // socket path
	Listener *net.UnixListener // existing listener, or nil for Open to create one
	Service  Service
	Process  Process
	Rollouts *rollout.Service // nil on a standalone node
	// Log receives one line for each rejected user and each internal error.
	Log   func(text string)
	Tasks *task.Supervisor
}

// Socket is the server side of a control socket.
type Socket struct {
	service    Service
	process    Process
	rollouts   *rollout.Service
	log        func(text string)
	listener   *uidFilterListener
	httpServer *http.Server
	serveWG    sync.WaitGroup
	tasks      *task.Supervisor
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
	s := &Socket{service: o.Service, process: o.Process, rollouts: o.Rollouts, log: o.Log, tasks: o.Tasks}
	s.listener = &uidFilterListener{l, func(uid int) bool { return uid == 0 || uid == owner }, func(user string) {
		s.log(fmt.Sprintf("control socket: rejected a connection from user %q; only root and the user that weir runs as may connect", user))
	}}
	s.httpServer = &http.Server{
		Handler: reportPanics(o.Tasks, s.mux()), ReadTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		ErrorLog: log.New(io.Discard, "", 0), // ignore broken connections; the handlers log their own errors
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			if v, ok := c.(*authenticatedConn); ok {
				ctx = context.WithValue(ctx, userContextKey{}, v.user)
			}
			return ctx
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

// userContextKey is the context key for the name of the calling user.
type userContextKey struct{}

// mux returns the handler for all routes. Unknown paths and methods also get JSON errors.
func (s *Socket) mux() http.Handler {
	mux := http.NewServeMux()
	allowed := map[string][]string{} // methods by path
	for _, route := range append(s.routes(), s.sharedConfigRoutes()...) {
		mux.HandleFunc(route.method+" "+route.path, s.handler(route.handle))
		allowed[route.path] = append(allowed[route.path], route.method)
	}
	for path, methods := range allowed {
		mux.HandleFunc(path, s.handler(func(r *request) (any, error) {
			r.responseHeader.Set("Allow", strings.Join(methods, ", "))
			return nil, admin.Errorf(admin.MethodNotAllowed, "method %s is not allowed for %q; use %s", r.Method, r.URL.Path, strings.Join(methods, " or "))
		}))
	}
	mux.HandleFunc("/", s.handler(func(r *request) (any, error) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			return nil, admin.Errorf(admin.UnsupportedVersion, "unsupported control protocol version in %q; this weir serves /v1/", r.URL.Path)
		}
		return nil, admin.Errorf(admin.NotFound, "the control socket has no endpoint %q", r.URL.Path)
	}))
	return mux
}

// rawBody is a request or response body that is sent as it is, not as JSON.
type rawBody []byte

// errorBody is the JSON body of an error response.
type errorBody struct {
	Error *admin.Error `json:"error"`
}

// handler adapts an endpoint to an http.HandlerFunc. It ignores write errors, which mean that the client has disconnected.
func (s *Socket) handler(do endpointFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, in *http.Request) {
		r := &request{Request: in, responseHeader: w.Header(), successStatus: http.StatusOK}
		r.user, _ = r.Context().Value(userContextKey{}).(string)
		limit := int64(admin.MaxRequestBodyBytes)
		switch r.URL.Path {
		case restorePath:
			limit = admin.MaxBackupBytes
		case applyConfigPath, compareConfigPath:
			limit = rollout.MaxRequestBytes
		}
		r.Body = http.MaxBytesReader(w, r.Body, limit)
		resp, err := do(r)
		if err != nil {
			e := s.toError(r, err)
			if e.Code == admin.NoQuorum {
				w.Header().Set("Retry-After", "2")
			}
			r.successStatus, resp = httpStatus(e.Code), errorBody{e}
		}
		if file, ok := resp.(rawBody); ok {
			w.Header().Set("Content-Type", "application/octet-stream")
			_, _ = w.Write(file) // ignore the error: the client detects a truncated backup by its checksum
			return
		}
		var body bytes.Buffer
		encoder := json.NewEncoder(&body)
		encoder.SetEscapeHTML(false)
		if encoder.Encode(resp) != nil {
			r.successStatus = http.StatusInternalServerError
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(r.successStatus)
		_, _ = w.Write(body.Bytes())
	}
}

// toError converts any error to an admin.Error. It logs unexpected errors and reports them as InternalError.
func (s *Socket) toError(r *request, err error) *admin.Error {
	if e, ok := errors.AsType[*admin.Error](err); ok {
		return e
	}
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return admin.Errorf(admin.TooLarge, "request body is larger than %d bytes", large.Limit)
	}
	s.log(fmt.Sprintf("control socket: %s %q failed: %v", r.Method, r.URL.Path, err))
	return admin.Errorf(admin.InternalError, "%v", err)
}

// httpStatus returns the status of a response with the given error code.
func httpStatus(code admin.ErrorCode) int {
	switch code {
	case admin.UpstreamNotFound, admin.ServerNotFound, admin.NodeNotFound, admin.ChangeNotFound, admin.CertificateNotFound, admin.KeyvalNotFound, admin.NotFound, admin.UnsupportedVersion:
		return http.StatusNotFound
	case admin.Conflict, admin.NoCluster, admin.RejectedByCluster, admin.NodeVersionsTooOld:
		return http.StatusConflict
	case admin.PreconditionFailed:
		return http.StatusPreconditionFailed
	case admin.MethodNotAllowed:
		return http.StatusMethodNotAllowed
	case admin.TooLarge:
		return http.StatusRequestEntityTooLarge
	case admin.NoQuorum, admin.TooManyConflicts:
		return http.StatusServiceUnavailable
	case admin.OutcomeUnknown, admin.NodeUnreachable:
		return http.StatusGatewayTimeout
	case admin.InternalError:
		return http.StatusInternalServerError
	}
	return http.StatusBadRequest
}
