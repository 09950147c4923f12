package search

import (
	"errors"
	"net"
	"time"
)

// A round of requests may wait for seconds, and its clients repeat their SYNs. The end of a failover is therefore timed separately.
const (
	// connectTimeout allows for slow links, but not for a second SYN.
	connectTimeout = 900 * time.Millisecond
	// Any of the last few attempts before a deadline may succeed, because another address may just be moving back.
	connectAttempts = 4
	connectInterval = 200 * time.Millisecond
)

// failoverTimer tries to connect at the end of the time for a failover.
type failoverTimer struct {
	startedAt time.Time
	deadline  time.Time
	mayFail   exception
	result    chan error
}

// timeFailover starts the timer after a failure. It ignores an external load balancer, whose health checks decide the time.
// needsProbes means that the other nodes must detect the failure themselves.
func (r *run) timeFailover(needsProbes bool) {
	p := &r.promises
	if r.entry == "ready" || !p.servedFrom.After(time.Now()) {
		return
	}
	t := &failoverTimer{startedAt: time.Now(), deadline: p.servedFrom, mayFail: p.mayFailRequests(), result: make(chan error, 1)}
	if needsProbes && r.entry != "dns" { // whose limit includes them
		t.deadline = t.deadline.Add(p.probeOrderLimit())
	}
	r.failoverTimer = t
	nodes := r.running()
	go func() {
		errs := make([]error, connectAttempts)
		inParallel(errs, func(i int, _ error) {
			time.Sleep(time.Until(t.deadline) - time.Duration(i)*connectInterval) // simulated
			errs[i] = r.connectToAll(r.entrancesAmong(nodes))
		})
		if len(filter(errs, func(err error) bool { return err == nil })) > 0 {
			errs[0] = nil
		}
		t.result <- errs[0]
	}()
}

func (r *run) connectToAll(entrances []string) error {
	if len(entrances) == 0 {
		return errNoEntrance
	}
	errs := make([]error, len(entrances))
	inParallel(entrances, func(i int, entrance string) {
		var conn net.Conn
		conn, errs[i] = r.Clients.Dialer(net.Dialer{Timeout: connectTimeout})(r.T.Context(), "tcp", entrance+":80")
		if errs[i] == nil {
			_ = conn.Close() // nothing was sent
		}
	})
	return errors.Join(errs...)
}

// checkFailoverTime judges the timer once it has a result.
func (r *run) checkFailoverTime() {
	t := r.failoverTimer
	if t == nil || len(t.result) == 0 {
		return
	}
	r.failoverTimer = nil
	err := <-t.result
	isExtended := r.promises.servedFrom.After(t.deadline)
	if r.isEnforced("a failover ends in time", t.mayFail, exception("a later event allows more time").when(isExtended)) && err != nil {
		r.violate(clientsServed, "%v after the failure, new connections still fail: %v", t.deadline.Sub(t.startedAt), err)
	}
}
