package search

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"
)

const (
	// keepTime is how long a drain or a graceful shutdown keeps the connections of an address that has moved.
	keepTime = 30 * time.Second
	// retransmitTime is how long an upload waits for its response. The last segment may be repeated during a failover.
	retransmitTime = 2 * detectionTime
)

// upload is a request to a virtual IP whose body arrives at a byte per second. It is in progress when a step begins.
type upload struct {
	address  string
	node     *node // that has the connection
	result   chan uploadResult
	hasMoved bool      // another node has held the address
	limit    time.Time // after which its node may close it; zero if there is none
	mayFail  exception
}

type uploadResult struct {
	err     error
	endedAt time.Time
}

func hasUploads(s settings) bool { return s.is("entry", "arp") && !s.is("uploads", "off") }

func distributes(s settings) bool { return s.is("entry", "arp") && s.is("distribute", "on") }

// startUploads starts one for each address, or with "distribute" as many as there are nodes.
func (r *run) startUploads() {
	if !hasUploads(r.settings) || !r.promises.hasHealed() {
		return
	}
	count := 1
	if distributes(r.settings) {
		count = len(r.running())
	}
	for _, address := range slices.Repeat(r.addresses, count) {
		if slices.ContainsFunc(r.nodesAt(address), r.promises.couldServe) {
			r.startUpload(address)
		}
	}
	time.Sleep(10 * time.Millisecond) // simulated
}

// startUpload gives up at once if no node accepts the connection, which the rounds of requests judge.
func (r *run) startUpload(address string) {
	conn, err := r.Clients.Dialer(net.Dialer{Timeout: 10 * time.Millisecond})(r.T.Context(), "tcp", address+":80")
	if err != nil {
		return
	}
	client := conn.LocalAddr().(*net.TCPAddr).AddrPort()
	owners := filter(r.nodes, func(n *node) bool {
		return r.promises.couldServe(n) && slices.Contains(n.Connections(netip.MustParseAddr(address)), client)
	})
	if len(owners) == 0 {
		_ = conn.Close() // nothing was sent
		return
	}
	u := &upload{address: address, node: owners[0], result: make(chan uploadResult, 1)}
	r.uploads = append(r.uploads, u)
	length := int(r.duration(r.settings.get("uploads")) / time.Second)
	go func() {
		defer conn.Close()
		err := sendSlowly(conn, length)
		u.result <- uploadResult{err: err, endedAt: time.Now()}
	}()
}

// sendSlowly returns nil if any response follows the whole request.
func sendSlowly(conn net.Conn, length int) error {
	exchange := func(data string, timeout time.Duration) error {
		if _, err := conn.Write([]byte(data)); err != nil {
			return err
		}
		_ = conn.SetReadDeadline(time.Now().Add(timeout)) // it fails only if the read does
		_, err := conn.Read(make([]byte, 1))
		return err
	}
	data := fmt.Sprintf("POST / HTTP/1.1\r\nHost: site\r\nContent-Length: %d\r\n\r\n", length)
	for sent := range length {
		if err := exchange(data, time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
			return fmt.Errorf("after %d of %d bytes: %w", sent, length, cmp.Or(err, errors.New("an early response")))
		}
		data = "x"
	}
	return exchange(data, retransmitTime)
}

func (r *run) uploadsOn(nodes ...*node) []*upload {
	return filter(r.uploads, func(u *upload) bool { return slices.Contains(nodes, u.node) })
}

func excuseUploads(uploads []*upload, e exception) {
	for _, u := range uploads {
		u.mayFail = cmp.Or(u.mayFail, e)
	}
}

// limitUploads notes that some nodes begin a drain or a graceful shutdown.
func (r *run) limitUploads(nodes ...*node) {
	for _, u := range r.uploadsOn(nodes...) {
		u.limit = cmp.Or(u.limit, time.Now().Add(keepTime))
	}
}

// uploadsMeetStop notes what the stop of some nodes may do to the uploads. Their state must already show it.
func (r *run) uploadsMeetStop(method string, nodes []*node) {
	if method == "quit" {
		r.limitUploads(nodes...)
	} else {
		excuseUploads(r.uploadsOn(nodes...), "its node has crashed or stopped at once")
	}
	if !slices.ContainsFunc(r.nodes, r.promises.couldServe) {
		excuseUploads(r.uploads, noNodeCanServe)
	}
}

// checkUploads judges those that have ended.
func (r *run) checkUploads() {
	for _, u := range r.uploads {
		u.hasMoved = u.hasMoved || !slices.Contains(r.nodesAt(u.address), u.node)
	}
	for _, u := range filter(r.uploads, func(u *upload) bool { return len(u.result) > 0 }) {
		r.uploads = without(r.uploads, []*upload{u})
		result := <-u.result
		check := "an upload through the holder is completed"
		if u.hasMoved {
			check = "an upload outlasts its node's address"
		}
		isLate := !u.limit.IsZero() && !result.endedAt.Before(u.limit)
		if r.isEnforced(check, u.mayFail, exception("the time limit of a drain or shutdown has expired").when(isLate)) && result.err != nil {
			r.violate(clientsServed, "an upload to %s through %s has ended at %s: %v",
				u.address, u.node, result.endedAt.Format("15:04:05.000"), result.err)
		}
	}
}

// awaitUploads waits for those that must be completed.
func (r *run) awaitUploads() {
	for slices.ContainsFunc(r.uploads, func(u *upload) bool { return u.mayFail == promised }) {
		r.observeFor(observeInterval)
	}
}
