// Package proxy sends requests on to upstreams and brings the replies back.
//
// It has two halves, between which a cache may stand. fetch.go tells the story of
// a request: its body is taken in, and connect.Attempts, whose loop is that of
// stream too, calls back for a peer and for an attempt until one has answered,
// tries or time are spent, or next.go allows no other. handler.go tells that of
// the reply, which is delivered as it comes. The halves meet as request.Fetcher
// and request.Incoming: the first knows nothing of what a location does to
// replies, the second nothing of peers. A fetch is the state of one request there; it
// is pooled and holds everything that must not be allocated anew.
//
//	fetch.go     the way of one request towards its upstream
//	attempt.go   one exchange with one peer
//	pause.go     what is done for the client while a peer lets us wait
//	protocol.go  what may be spoken with peers: over_http1.go, over_http2.go, untouched.go
//	reuse.go     connections that were kept, and may have ended meanwhile
//	admit.go     whether a peer may be asked at all
//	queue.go     waiting until a peer is free
//	next.go      whether another attempt may follow, and how failures are told
//	head.go      the request's head as the peer gets it
//	uri.go       the request's target as the peer gets it
//	body.go      the request's body: kept for further attempts, or passed on
//	incoming.go  the reply's body on its way from the upstream
//	sticky.go    whose client it is, and what tells it next time
//	target.go    the upstream that a request is for
//	probe.go     the exchange of a health check
//	explain.go   where a made-up request would go
//	settings.go  the directives about all this made ready
//	handler.go   the walk of one reply to its client
//	rules.go     the directives about that made ready
//	filter.go    the reply's head as the client gets it
//	deliver.go   the reply's body on its way to the client
//	forward.go   the reply's body handed to the client, at its pace
//	spool.go     what a slow client has not taken yet
//	alter.go     Location and Refresh rewritten
//	cookie.go    Set-Cookie rewritten
//	tunnel.go    what follows a 101
package proxy
