package ingressmetrics

import (
	"net/http"

	"github.com/weir-lb/weir/lb/request"
)

// canaryStatus returns the status with which a request counts for the canary that was selected for it. ok is false if it counts for the
// primary backend. A canary's upstream has the primary pods as backup servers, and their responses say nothing about the canary.
func canaryStatus(r *request.Request) (code int, ok bool) {
	var last *request.Attempt // at a pod of the canary
	endedAtBackup := false
	for i := range r.Attempts {
		a := &r.Attempts[i]
		if a.AfterInternalRedirect || a.ServerName == "" { // for an error page, or without a pod
			break
		}
		endedAtBackup = a.IsBackup
		if !a.IsBackup {
			last = a
		}
	}
	switch {
	case last == nil: // an error without any attempt may mean that the canary has no pod
		return r.Response.Status, !endedAtBackup && r.Response.Status >= http.StatusInternalServerError
	case last.Status >= http.StatusInternalServerError: // whatever an error page has made of it
		return last.Status, true
	case !endedAtBackup:
		return r.Response.Status, true
	case last.Status >= http.StatusBadRequest:
		return last.Status, true
	}
	return http.StatusBadGateway, true // the response was invalid
}
