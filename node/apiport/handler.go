package apiport

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
)

// streamCheckInterval is how often the token of an event stream is verified again.
const streamCheckInterval = 250 * time.Millisecond

func (s *Server) serveHTTP(w http.ResponseWriter, in *http.Request) {
	err := s.opts.Tasks.Run(taskName, func() error {
		s.respond(w, in)
		return nil
	})
	if err != nil {
		panic(http.ErrAbortHandler)
	}
}

func (s *Server) respond(w http.ResponseWriter, in *http.Request) {
	ctx, cancel := context.WithCancel(in.Context())
	defer cancel()
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	c := ctx.Value(connContextKey{}).(*conn)
	r := &admin.Request{Request: in.WithContext(ctx), ResponseHeader: w.Header()}
	s.authenticate(r, c)
	if in.Body != http.NoBody {
		r.Body = &bodyReader{ReadCloser: in.Body, conn: c}
	}
	response, err := s.dispatch(r)
	switch code := admin.CodeOf(err); {
	case code == admin.Unauthorized:
		w.Header().Set("WWW-Authenticate", `Bearer realm="weir"`)
		s.logRejection(in.RemoteAddr, "no valid token")
	case code == "" && err != nil:
		s.opts.Log.Logf(errorlog.Warn, 0, "API port: %s %q failed: %v", r.Method, r.URL.Path, err)
	}
	if r.Caller.Rejection != nil {
		w.Header().Set("Connection", "close") // net/http would otherwise read the body before it responds
	}
	if _, isStream := response.(admin.Stream); isStream {
		go s.opts.Tasks.Do(taskName, func() {
			defer cancel()
			s.awaitEndOfAccess(ctx, admin.TokenOf(in.Header))
		})
	}
	r.Respond(w, response, err)
}

// authenticate sets the caller of r.
func (s *Server) authenticate(r *admin.Request, c *conn) {
	caller := &r.Caller
	caller.Address = ipOf(c.RemoteAddr()).String()
	caller.Source = admin.SourceAPI
	if strings.HasPrefix(r.UserAgent(), "weir/") {
		caller.Source = admin.SourceCLI
	}
	token := admin.TokenOf(r.Header)
	if token == "" {
		caller.Rejection = admin.Errorf(admin.Unauthorized,
			`this port needs a token from "weir token create" in the header "Authorization: Bearer TOKEN"`)
		return
	}
	caller.Name, caller.Role, caller.Rejection = s.opts.Authenticate(r.Context(), token)
	if caller.Rejection == nil {
		r.Actor = admin.TokenActor(caller.Name, r.RemoteAddr)
		c.setOwner(owner{name: caller.Name, isToken: true})
	}
}

func (s *Server) dispatch(r *admin.Request) (response any, err error) {
	if !s.serving.Load() {
		return nil, admin.Errorf(admin.NotReady, "the node is upgrading or stopping; retry the request")
	}
	path := admin.SplitPath(r.URL.EscapedPath())
	if len(path) > 0 && path[0] == "api" {
		path = path[1:]
	}
	if len(path) >= 2 && slices.Equal(path[:2], []string{"weir", admin.Version}) {
		response, err = s.opts.Table.Serve(r, path[2:])
	} else {
		err = admin.Errorf(admin.NotFound, "this port has no endpoint %q; paths start with /weir/%s/", r.URL.Path, admin.Version)
	}
	if r.Caller.Rejection != nil { // also if the request is invalid
		return nil, r.Caller.Rejection
	}
	return response, err
}

// awaitEndOfAccess returns when ctx is done, the token is no longer valid, or this process stops serving.
func (s *Server) awaitEndOfAccess(ctx context.Context, token string) {
	tick := time.NewTicker(streamCheckInterval)
	defer tick.Stop()
	for s.serving.Load() {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if _, _, err := s.opts.Authenticate(ctx, token); err != nil {
			return
		}
	}
}

// bodyReader lets a request body take any time, as long as it makes progress.
type bodyReader struct {
	io.ReadCloser
	conn *conn
	err  error // once the body has ended, a deadline would cancel the request
}

// Read implements io.Reader.
func (b *bodyReader) Read(p []byte) (n int, err error) {
	if b.err == nil {
		b.err = b.conn.SetReadDeadline(time.Now().Add(stallTimeout))
	}
	if b.err == nil {
		n, b.err = b.ReadCloser.Read(p)
	}
	return n, b.err
}
