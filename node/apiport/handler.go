package apiport

import (
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
)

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
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	c := in.Context().Value(connContextKey{}).(*conn)
	r := &admin.Request{Request: in.Clone(in.Context()), ResponseHeader: w.Header(), Caller: admin.NetworkCaller(in)}
	s.authenticate(r, c)
	if in.Body != http.NoBody {
		r.Body = &bodyReader{ReadCloser: in.Body, conn: c}
	}
	response, err := s.dispatch(r)
	switch code := admin.CodeOf(err); {
	case code == admin.Unauthorized:
		s.logRejection(in.RemoteAddr, "no valid token")
	case code == "" && err != nil:
		s.opts.Log.Logf(errorlog.Warn, 0, "API port: %s %q failed: %v", r.Method, r.URL.Path, err)
	}
	if r.Caller.Rejection != nil {
		w.Header().Set("Connection", "close") // net/http would otherwise read the body before it responds
	}
	_, isStream := response.(admin.Stream)
	c.isStreaming.Store(isStream)
	r.Respond(w, response, err)
}

// authenticate sets the caller of r.
func (s *Server) authenticate(r *admin.Request, c *conn) {
	caller := &r.Caller
	token := admin.TokenOf(r.Header)
	if token == "" {
		caller.Rejection = admin.Errorf(admin.Unauthorized,
			`this port needs a token from "weir token create" in the header "Authorization: Bearer TOKEN"`)
		return
	}
	caller.Authentication = admin.AuthenticationToken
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
