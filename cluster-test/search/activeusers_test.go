package search

import (
	"io"
	"maps"
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// activeTime is how long a user stays active during a deployment without clicking. All other users have left by then.
const activeTime = 35 * time.Second

// sharesServers reports whether the upstream "api" has the servers of "app". A learned session belongs to one upstream.
func sharesServers(s settings) bool {
	return s.is("shared", "on") && (s.is("sticky", "cookie") || s.is("sticky", "route"))
}

// startActiveUser keeps a user of a server active in one way, because each would hide that another does not count.
func (r *run) startActiveUser(b *backend) (ended <-chan *visit) {
	switch {
	case sharesServers(r.settings):
		return r.startAPIClient(b)
	case r.rounds%2 == 0:
		return r.startUploadOfUser(b)
	}
	return r.startDownload(b)
}

// startTab sends requests in the background with the cookies of a user of a server, if it has one. They go to the last node.
func (r *run) startTab(b *backend, path string, send func(tab *nodetest.User, addr, path string) string) (ended <-chan *visit) {
	i := slices.IndexFunc(r.users, func(u *user) bool { return u.server == b && u.mayMove == promised && u.pause == shortPause })
	if i < 0 {
		return nil
	}
	tab := nodetest.NewUserOn(r.Clients, 2*activeTime)
	tab.Cookies = maps.Clone(r.users[i].Cookies)
	nodes := r.running()
	v := &visit{path: path, entrance: nodes[len(nodes)-1].Addr.String()}
	result := make(chan *visit, 1)
	go func() {
		defer tab.Close()
		v.response = send(tab, v.entrance, v.path)
		result <- v
	}()
	return result
}

func (r *run) startDownload(b *backend) (ended <-chan *visit) {
	return r.startTab(b, "/slow?"+activeTime.String(), get)
}

// startUploadOfUser starts a request that a node buffers for a long time, before it selects the server.
func (r *run) startUploadOfUser(b *backend) (ended <-chan *visit) {
	return r.startTab(b, accountPage, func(tab *nodetest.User, addr, path string) string {
		return tab.Post(addr, path, io.LimitReader(slowReader{}, int64(activeTime/time.Second)))
	})
}

// slowReader returns a byte per second.
type slowReader struct{}

func (slowReader) Read(p []byte) (int, error) {
	time.Sleep(time.Second) // simulated
	return copy(p, "x"), nil
}

// startAPIClient keeps a session in use through the second upstream only.
func (r *run) startAPIClient(b *backend) (ended <-chan *visit) {
	return r.startTab(b, "/api"+accountPage, func(tab *nodetest.User, addr, path string) (response string) {
		for end := time.Now().Add(activeTime); time.Now().Before(end) && r.T.Context().Err() == nil; {
			response = get(tab, addr, path)
			time.Sleep(shortPause) // simulated
		}
		return response
	})
}
