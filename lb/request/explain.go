package request

import (
	"fmt"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/dryrun"
)

// Explanation is the trace of a simulated request (`weir explain`). Such a request never reaches a peer, a client or a
// log.
type Explanation struct {
	Lines       []string // in processing order
	SkipsAccess bool     // access rules, authentication and client certificates are not checked

	CacheZone, CacheKey string // empty unless the request reaches a cache
	CacheSliced         bool   // the response is stored in slices, whose keys are CacheKey followed by "bytes=" and a range

	Test *dryrun.Exchange // if set, a stand-in responds in place of the peer
}

// OmitsLines reports whether e, which may be nil, belongs to a test that needs no steps.
func (e *Explanation) OmitsLines() bool { return e != nil && e.Test != nil && e.Test.Request.RouteOnly }

// ExplainEnabled reports whether Explainf output is recorded, either in the request's Explanation or in a debug-level
// error log. It is cheap; call it before building a message.
func (r *Request) ExplainEnabled() bool { return r.Explanation != nil || r.Log.Enabled(errorlog.Debug) }

// SkipsAccess reports whether r is a simulated request whose client counts as authorized.
func (r *Request) SkipsAccess() bool { return r.Explanation != nil && r.Explanation.SkipsAccess }

// Explainf records, in one line, what a processing step does and why.
func (r *Request) Explainf(format string, args ...any) {
	if !r.Explanation.OmitsLines() {
		r.LogError(errorlog.Debug, fmt.Sprintf(format, args...))
	}
}

// addLine appends an error log message to the explanation.
func (e *Explanation) addLine(level errorlog.Level, message string) {
	if level != errorlog.Debug {
		message = "[" + level.String() + "] " + message
	}
	e.Lines = append(e.Lines, message)
}
