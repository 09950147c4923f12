package route

import (
	"bytes"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// InternalRedirect is the handler for `internal_redirect`, which redirects a request after it has passed the access
// checks.
type InternalRedirect struct{ target *variable.Template }

// NewInternalRedirect compiles an internal_redirect directive.
func NewInternalRedirect(names variable.Namespace, to config.Text) (*InternalRedirect, error) {
	text, err := variable.CompileConfig(names, to)
	return &InternalRedirect{text}, err
}

// Serve implements request.Handler.
func (i *InternalRedirect) Serve(r *request.Request) request.Action {
	path, args, _ := bytes.Cut(i.target.Value(r), questionMark)
	if len(path) == 0 {
		return request.Next
	}
	return r.InternalRedirect(path, args)
}
