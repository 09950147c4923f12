package front

import "github.com/weir-lb/weir/lb/request"

// maxAborts is the number of failures at which the built-in 500 page is sent unconditionally.
const maxAborts = 2

// mustAbort reports whether a variable evaluation has failed, so that the pending response must not be sent.
func (x *exchange) mustAbort() bool { return x.r.Failed() && x.aborts < maxAborts && !x.malformed }

// abort replaces the response with a 500 after a failed evaluation. error_page applies only the first time.
func (x *exchange) abort() request.Action {
	r := &x.r
	r.Budget().ClearFailure()
	if r.Response.HeadersSent || x.aborts == maxAborts {
		return request.Done
	}
	if x.aborts++; x.aborts == maxAborts {
		return x.failWithBuiltinPage(500)
	}
	r.Response.Clear()
	return r.Reject(500)
}
