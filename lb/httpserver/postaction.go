package httpserver

import "github.com/weir-lb/weir/lb/request"

func (x *exchange) hasPostAction() bool {
	return x.loc != nil && x.loc.Conf.PostAction != "" && !x.requestMalformed && !x.isTunnel
}

// runPostAction internally redirects a finished request to the `post_action` path, where the response variables have
// the values that the access log would see. As in nginx, the access log then shows that path and, if the original
// status was below 300, the post_action's status.
func (x *exchange) runPostAction() {
	r := &x.r
	if !r.Body.Buffered {
		r.Body.Discard()
	}
	x.attributeStatsToLocation()
	response := r.Response
	r.Out = request.DiscardWriter{}
	x.runPhases(r.InternalRedirect([]byte(x.loc.Conf.PostAction), nil))
	r.ReleaseLimitConnSlots()
	if response.Status < 300 {
		response.Status = r.Response.Status
	}
	r.Response = response
	r.ErrorPageStatusOverride = 0
}
