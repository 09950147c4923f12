package httpserver

import "github.com/weir-lb/weir/lb/request"

// maxVariableEvalFailures is how often evaluating a $variable may fail in one request before error_page is bypassed and
// the built-in 500 page is sent.
const maxVariableEvalFailures = 2

// mustAbortOnVariableError reports whether a variable evaluation has failed, so that the pending response must not be sent.
func (x *exchange) mustAbortOnVariableError() bool {
	return x.r.EvalFailed() && x.variableEvalFailures < maxVariableEvalFailures
}

// handleVariableError replaces the response with a 500 after a $variable could not be evaluated. error_page applies only
// to a request's first such failure.
func (x *exchange) handleVariableError() request.Action {
	r := &x.r
	r.EvalBudget().ClearFailure()
	if r.Response.HeadersSent || x.variableEvalFailures == maxVariableEvalFailures {
		return request.Done
	}
	x.variableEvalFailures++
	if x.variableEvalFailures == maxVariableEvalFailures {
		return x.failWithBuiltinPage(500)
	}
	r.Response.Clear()
	return r.Reject(500)
}
