package front

import "github.com/weir-lb/weir/lb/request"

// maxAborts is the failure at which the built-in 500 page is sent, whatever else fails.
const maxAborts = 2

// mustAbort reports whether an evaluation has failed, so that the response in the making must not be sent.
func (x *exchange) mustAbort() bool { return x.r.Failed() && x.aborts < maxAborts && !x.refused }

// abort replaces the response with 500 after an evaluation has failed. The first time error_page applies.
func (x *exchange) abort() request.Verdict {
	r := &x.r
	r.Budget().ClearFailure()
	if r.Reply.HeadSent || x.aborts == maxAborts {
		return request.Done
	}
	if x.aborts++; x.aborts == maxAborts {
		return x.fail(500)
	}
	r.Reply.Clear()
	return r.Reject(500)
}
