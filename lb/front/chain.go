package front

import (
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/http1"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/site"
)

// The phases of a request are nginx's, and this file is their list:
//
//	host      the virtual server by Host, then its realip
//	server    the server's rewrite script
//	location  the location by path
//	rewrite   the location's rewrite script; a changed path leads back to location,
//	          at most ten times
//	realip    the location's own
//	limits    limit_req, then limit_conn
//	access    allow, deny and what else `satisfy` combines
//	content   try_files, then the proxy, the files or what else the location serves
//	log       in finish, on every path
//
// A phase that answers with a status goes through `error_page`, which may lead
// back to location. A failed evaluation overrides the verdict of any phase (abort.go).

// handle takes a parsed request through the phases.
func (x *exchange) handle() {
	v := x.host()
	if v == request.Next {
		v = request.Reroute
	}
	x.follow(v)
}

// follow takes a request through the phases from where a verdict leads to.
func (x *exchange) follow(v request.Verdict) {
	for v != request.Done || x.r.Failed() {
		if x.r.Failed() {
			v = x.abort()
			continue
		}
		switch v {
		case request.Reroute:
			if x.r.Redirects > route.MaxRedirects {
				v = x.cycle()
			} else if v = x.rewriteServer(); v == request.Next {
				v = x.route()
			}
		case request.Next:
			v = x.content()
		case request.Respond:
			v = x.respond()
		}
	}
}

// host finds the virtual server.
func (x *exchange) host() request.Verdict {
	r := &x.r
	x.srv = x.address.Default
	r.Host = r.Head.Bytes(r.HostName)
	if r.HostUpper {
		r.Host = r.Arena().Keep(http1.AppendLower(r.Arena().Take(), r.Host))
	}
	x.srv = x.address.Hosts.Find(r.Host, r)
	x.enterServer()
	x.enterZone()
	if r.Explains() {
		x.explainServer()
	}
	if len(r.Host) == 0 {
		r.Host = x.srv.Name
	}
	if x.misnamed() {
		r.LogError(errorlog.Info, "client attempted to request the server name different from the one that was negotiated")
		return r.Reject(421)
	}
	if r.Version == request.HTTP20 && !x.address.HTTP2 && !x.srv.Conf.HTTP2.On {
		r.LogError(errorlog.Info, "client attempted to request the server name for which the negotiated protocol is disabled")
		return r.Reject(421)
	}
	target, args, hasArgs := http1.SplitTarget(r.URI())
	path, plain, bad := http1.DecodePath(r.Arena().Take(), target, x.srv.Conf.MergeSlashes)
	if bad != nil {
		r.LogError(errorlog.Info, bad.Error())
		r.Reply.Close = true
		return r.Reject(bad.Status)
	}
	if !plain {
		path = r.Arena().Keep(path)
	}
	r.Path, r.Plain, r.Args, r.HasArgs = path, plain, args, hasArgs
	if status := x.tlsStatus(); status != 0 {
		return r.Reject(status)
	}
	if p := x.srv.Own.RealIP; p != nil {
		return p.Serve(r)
	}
	return request.Next
}

// enterServer makes the server's own settings hold until a location is found.
func (x *exchange) enterServer() {
	x.r.ServerName = x.srv.Name
	x.enter(x.srv.Own)
}

// enter makes a location's settings hold.
func (x *exchange) enter(loc *site.Location) {
	x.loc = loc
	r := &x.r
	r.Site, r.Log = loc, loc.Log
	r.Root, r.Alias, r.AliasCut = loc.Root, loc.Conf.Root.Alias, loc.AliasCut
}

// rewriteServer runs the server's script, after an internal redirect to a path
// anew.
func (x *exchange) rewriteServer() request.Verdict {
	if x.r.Named != nil {
		return request.Next
	}
	x.r.Moved = false
	if x.loc != x.srv.Own {
		x.enter(x.srv.Own)
	}
	o := x.srv.Script.Run(&x.r, x)
	if o.Action == route.Respond {
		return x.outcome(&o)
	}
	return request.Next
}

// route finds the location and runs its script until the path stays.
func (x *exchange) route() request.Verdict {
	r := &x.r
	for {
		if r.Redirects > route.MaxRedirects {
			return x.cycle()
		}
		hit, found := x.find()
		if r.Failed() {
			return request.Done
		}
		if !found {
			r.LogError(errorlog.Error, "could not find named location \""+string(r.Named)+"\"")
			return r.Reject(500)
		}
		loc := hit.Value
		x.enter(loc)
		x.once = x.once || loc.Conf.KeepaliveTimeout <= 0
		switch {
		case !r.Explains():
		case hit.Redirect != nil:
			r.Explainf("location: %s is not there, but is with a slash at its end", r.Path)
		default:
			x.explainLocation()
		}
		if loc.Conf.Internal && !r.Internal {
			return r.Reject(404)
		}
		if e := loc.Except; e != nil && !e.Allows(r.MethodName()) {
			loc = e.Body // in whose place not even the location's script runs
			x.enter(loc)
		}
		if v := x.checkLength(); v != request.Next {
			return v
		}
		if hit.Redirect != nil {
			return x.addSlash(hit.Redirect)
		}
		o := loc.Script.Run(r, x)
		if o.Action == route.Relocate {
			r.Redirects++
			r.Named = nil
			continue
		}
		if o.Action == route.Respond {
			return x.outcome(&o)
		}
		return request.Next
	}
}

// EnterIf implements route.Site.
func (x *exchange) EnterIf(branch int) {
	x.enter(x.loc.Branches[branch])
	if x.r.Explains() {
		x.explainLocation()
	}
}

// cycle gives up a request that is led on and on.
func (x *exchange) cycle() request.Verdict {
	x.r.LogError(errorlog.Error, "rewrite or internal redirection cycle while processing \""+string(x.r.Path)+"\"")
	return x.fail(500)
}

// find looks the location up; found is false where a named one is not there.
func (x *exchange) find() (hit route.Hit[*site.Location], found bool) {
	r := &x.r
	if r.Named != nil {
		hit.Value, found = x.srv.Locations.Named(r.Named)
		return hit, found
	}
	if hit = x.srv.Locations.Find(r.Path, r); !hit.Found {
		hit.Value = x.srv.Own
	}
	return hit, true
}

// addSlash sends the client to the location's name with the slash at its end.
func (x *exchange) addSlash(to []byte) request.Verdict {
	r := &x.r
	if len(r.Args) > 0 {
		to = r.Arena().Keep(append(append(append(r.Arena().Take(), to...), '?'), r.Args...))
	}
	r.Reply.Location = to
	return r.Reject(301)
}

// checkLength refuses a body that is too large for the location that a path led
// to, as far as its length was announced, or is known since another location.
// The body of a mirror subrequest has passed the limit of the original location.
func (x *exchange) checkLength() request.Verdict {
	r, limit := &x.r, x.loc.Conf.ClientMaxBodySize
	length := max(r.Body.Length, r.Body.Size)
	if limit == 0 || r.Named != nil || r.Body.Framing == request.FramingNone || r.Parent != nil || length <= limit {
		return request.Next
	}
	r.LogError(errorlog.Error, "client intended to send too large body: "+itoa(length)+" bytes")
	r.Reply.Close = true
	r.Body.GiveUp()
	return r.Reject(413)
}

// outcome answers as a script said.
func (x *exchange) outcome(o *route.Outcome) request.Verdict {
	r := &x.r
	if r.Explains() {
		x.explainOutcome(o)
	}
	if o.Body == nil && endsUnanswered(o.Status) {
		return x.closeUnanswered(o.Status)
	}
	if o.Location != nil {
		r.Reply.Location = o.Location
		return r.Reject(o.Status)
	}
	if o.Body == nil {
		return r.Reject(o.Status)
	}
	r.Reply.Status = o.Status
	if o.Status != 204 {
		x.loc.Types.Set(r)
	}
	return x.replyText(o.Body)
}

// endsUnanswered tells whether a status alone closes the connection without an answer.
func endsUnanswered(status int) bool { return status == 444 || status == 499 || status == 408 }

// content runs the rest of the phases of the location that was found.
func (x *exchange) content() request.Verdict {
	last := len(x.loc.Handlers) - 1
	for i, h := range x.loc.Handlers {
		if x.r.Explains() {
			x.explainContent(h, i == last)
		}
		if v := h.Serve(&x.r); v != request.Next || x.r.Failed() {
			return x.followed(v)
		}
	}
	return x.r.Reject(404)
}

// followed counts an internal redirect.
func (x *exchange) followed(v request.Verdict) request.Verdict {
	if v == request.Reroute {
		x.r.Redirects++
	}
	return v
}

// log counts the request in its zones and writes the access log. It is reached on
// every path of a request that was received.
func (x *exchange) log() {
	if x.loc == nil || x.r.Explanation != nil {
		return
	}
	x.countInZones()
	x.loc.Access.Write(&x.r)
	if t := x.gen.Tracer; t != nil {
		t.Ended(&x.r)
	}
}
