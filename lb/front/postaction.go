package front

import "github.com/weir-lb/weir/lb/request"

// postAction redirects a finished request to the `post_action` path, which sees the same response variables as the
// access log. As in nginx, the log then shows that path, and its status if the original was below 300.
func (x *exchange) postAction() {
	if x.loc == nil || x.loc.Conf.PostAction == "" || x.malformed || x.tunnel {
		return
	}
	r := &x.r
	if !r.Body.Buffered {
		r.Body.Discard()
	}
	response := r.Response
	r.Out = request.DiscardWriter{}
	x.runPhases(r.InternalRedirect([]byte(x.loc.Conf.PostAction), nil))
	r.ReleaseConnSlots()
	if response.Status < 300 {
		response.Status = r.Response.Status
	}
	r.Response, r.StatusOverride = response, 0
}
