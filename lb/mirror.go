package lb

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/request"
)

// mirror implements the `mirror` directive: it copies requests to other paths and ignores the responses.
type mirror struct {
	paths         [][]byte
	body          bool
	bodyBuffering request.BufferOptions
}

func newMirror(conf *config.Settings) *mirror {
	m := &mirror{body: !conf.MirrorHead, bodyBuffering: request.NewBufferOptions(conf)}
	for _, path := range conf.Mirror {
		m.paths = append(m.paths, []byte(path))
	}
	return m
}

// Serve implements request.Handler.
func (m *mirror) Serve(r *request.Request) request.Action {
	if r.Parent != nil {
		return request.Next
	}
	if m.body {
		if err := r.Body.Buffer(m.bodyBuffering); err != nil {
			return r.RejectBody(err)
		}
	}
	for _, path := range m.paths {
		r.Chain.Mirror(path, m.body)
	}
	return request.Next
}
