package request

import (
	"errors"
	"slices"

	"github.com/weir-lb/weir/lb/variable"
)

// ErrEvaluation is returned by ResponseWriter.WriteHeader instead of sending a response for which Failed is true.
var ErrEvaluation = errors.New("a variable or regular expression could not be evaluated")

// Budget implements variable.Source. Subrequests share the budget of the main request.
func (r *Request) Budget() *variable.Budget { return &r.Main().budget }

// Failed reports whether a variable or a regular expression could not be evaluated; the cause has been logged.
// Such a request must not be proxied, change a cache or get any response but 500.
func (r *Request) Failed() bool { return r.Budget().Failed() }

// BodyInMemory implements variable.BodyHolder.
func (r *Request) BodyInMemory() int { return max(len(r.Body.Memory), len(r.Main().Body.Memory)) }

// SubrequestMark is the state of a request before a subrequest.
type SubrequestMark struct{ resources, size int }

// MarkSubrequest returns the state to pass to ReleaseSubrequest.
func (r *Request) MarkSubrequest() SubrequestMark {
	return SubrequestMark{len(r.resources), r.Budget().Size}
}

// ReleaseSubrequest frees subrequest s, created after mark m, without waiting for r to end. An SSI page may include
// thousands of subrequests.
func (r *Request) ReleaseSubrequest(s *Request, m SubrequestMark) {
	size := m.size
	for i := range r.memos { // shared with s, so they may point into its memory
		size += r.memos[i].CloneValue()
	}
	b := r.Budget()
	b.Size = min(b.Size, size)
	for i := m.resources; i < len(r.resources); i++ {
		if l, ok := r.resources[i].(interface{ Request() *Request }); ok && l.Request() == s {
			r.resources[i].Release()
			r.resources = slices.Delete(r.resources, i, i+1)
			return
		}
	}
}
