package clustering

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
)

// login creates a session on a node, and returns a function that checks its routing on any node.
func login(s *harness.LoginSite, on *harness.Node) (check func(*harness.Node)) {
	id := fmt.Sprint(s.IDs.Add(1))
	_, home := s.Do(on, "GET", "/?login="+id, "")
	return func(n *harness.Node) {
		if _, got := s.Do(n, "GET", "/?sid="+id, ""); got != home {
			s.T.Errorf("session %s from %s: %s routed it to backend %q, not %q", id, on.Name, n.Name, got, home)
		}
	}
}

func checkKeys(s *harness.LoginSite, n *harness.Node, zone string, keys []string) {
	s.T.Helper()
	_, all := s.Do(n, "GET", "/api/9/http/keyvals/"+zone, "")
	for _, key := range keys {
		if key == "" || !strings.Contains(all, key) {
			s.T.Errorf("zone %s on %s lacks key %q, one of %d", zone, n.Name, key, len(keys))
			return
		}
	}
}

// TestUpgradeKeepsClusterLogins logs in on each node and returns on the next, over keepalive connections, while all are upgraded.
func TestUpgradeKeepsClusterLogins(t *testing.T) {
	testtier.RaceProcesses(t)
	t.Parallel()
	s := harness.StartLoginSite(t, 3, testbuild.Weir(t))
	var clients sync.WaitGroup
	var stop atomic.Bool
	for i, n := range s.Nodes {
		clients.Go(func() {
			var local, synced []string
			for !stop.Load() && !t.Failed() {
				login(s, n)(s.Nodes[(i+1)%len(s.Nodes)])
				local = append(local, s.AddKey(n, "local"))
				synced = append(synced, s.AddKey(n, "synced"))
			}
			checkKeys(s, n, "local", local)
			checkKeys(s, n, "synced", synced)
		})
	}
	defer clients.Wait()
	defer stop.Store(true)
	for _, n := range s.Nodes {
		n.Upgrade()
		s.AwaitFormed()
	}
}

// get returns the response to a GET request with the cookie, if that is not empty. Its body is the backend's name.
func get(s *harness.LoginSite, n *harness.Node, path, cookie string) (header http.Header, body string) {
	s.T.Helper()
	r, err := http.NewRequest("GET", "http://"+n.Addr+path, nil)
	if err != nil {
		s.T.Fatal(err)
	}
	if cookie != "" {
		r.Header.Set("Cookie", cookie)
	}
	response, err := s.Client.Do(r)
	if err != nil {
		s.T.Fatalf("%s: %v", n.Name, err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		s.T.Fatalf("GET %s on %s: %s, %v", path, n.Name, response.Status, err)
	}
	return response.Header, string(text)
}

// addState creates one item of each kind of state through a node, and returns a function that checks them on all nodes.
func addState(s *harness.LoginSite, on *harness.Node) (check func()) {
	t := s.T
	t.Helper()
	id := s.IDs.Add(1)
	weight := 3
	drain := "drain"
	server := fmt.Sprint("127.0.0.2:", id)
	page := fmt.Sprint("/cached/", id)
	client := on.Client()
	client.RequestID = admin.NewRequestID() // makes retries idempotent
	s.Await("a new server on "+on.Name, func() error {
		_, err := client.AddServer(t.Context(), "edited", servers.AddServerRequest{Server: server, Parameters: servers.Parameters{Weight: &weight}})
		return err
	})
	s.Await("a drain on "+on.Name, func() error {
		_, err := on.Client().EditServer(t.Context(), "edited", server, servers.ServerEdit{AdminState: &drain, Reason: "a new disk"})
		return err
	})
	checkLogin := login(s, on)
	local := s.AddKey(on, "local")
	synced := s.AddKey(on, "synced")
	var cookie, backend string
	s.Await("an encrypted sticky cookie from "+on.Name, func() error { // until the node has the cluster's keys
		header, body := get(s, on, "/cookie", "")
		cookie, _, _ = strings.Cut(header.Get("Set-Cookie"), ";")
		if len(cookie) < 60 {
			return fmt.Errorf("got %q", cookie)
		}
		backend = body
		return nil
	})
	s.Await("a cache hit on "+on.Name, func() error {
		if header, _ := get(s, on, page, ""); header.Get("X-Cache") != "HIT" {
			return fmt.Errorf("got %q", header.Get("X-Cache"))
		}
		return nil
	})
	wantServer := regexp.MustCompile("added " + server + " weight=3 drain by [^;]* because of a new disk;")
	return func() {
		t.Helper()
		checkKeys(s, on, "local", []string{local})
		if header, _ := get(s, on, page, ""); header.Get("X-Cache") != "HIT" {
			t.Errorf("%s on %s: cache status %q, want HIT", page, on.Name, header.Get("X-Cache"))
		}
		for _, n := range s.Nodes {
			s.Await("server "+server+" on "+n.Name, func() error {
				if got := describeServers(t, n.Client()); !wantServer.MatchString(got) {
					return errors.New(got)
				}
				return nil
			})
			s.Await("key "+synced+" on "+n.Name, func() error {
				if _, all := s.Do(n, "GET", "/api/9/http/keyvals/synced", ""); synced == "" || !strings.Contains(all, synced) {
					return errors.New(all)
				}
				return nil
			})
			for range 2 { // round robin would reach another backend
				checkLogin(n)
				if _, got := get(s, n, "/cookie", cookie); got != backend {
					t.Errorf("cookie from %s: %s routed it to backend %q, want %q", on.Name, n.Name, got, backend)
				}
			}
		}
	}
}

// TestRollingUpgrade takes three nodes from the last release to the working tree, one by one, and then back. Meanwhile no request may
// fail, and no user may reach another backend. After each step every node must have all state created so far, by either version: added
// and drained servers, keyval entries, learned sessions, cookie keys and its own cache.
func TestRollingUpgrade(t *testing.T) {
	testtier.Smoke(t)
	t.Parallel()
	for name, replaceProcess := range map[string]func(*harness.Node){
		"in place": func(n *harness.Node) {
			n.CLI("upgrade", "--binary", n.Cluster.Binary, "--watch", "300ms")
			n.AdoptNewProcess()
		},
		"by restart": func(n *harness.Node) {
			n.Quit()
			n.Start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testRollingUpgrade(t, replaceProcess)
		})
	}
}

// testRollingUpgrade needs a function that makes a node run the cluster's Binary.
func testRollingUpgrade(t *testing.T, replaceProcess func(*harness.Node)) {
	current := testbuild.Weir(t)
	lastRelease := testbuild.LastReleaseWeir(t)
	s := harness.StartLoginSite(t, 3, lastRelease)
	var checks []func()
	for _, n := range s.Nodes {
		checks = append(checks, addState(s, n)) // it also waits for the cookie keys
	}
	traffic := startUserTraffic(s)
	defer traffic.stop()
	for _, s.Binary = range []string{current, lastRelease} {
		for i, n := range s.Nodes {
			replaceProcess(n)
			s.AwaitFormed()
			checkRunsBinary(n, s.Binary)
			next := s.Nodes[(i+1)%len(s.Nodes)] // it runs the other version, unless n was the last node
			checks = append(checks, addState(s, n), addState(s, next))
			for _, check := range checks {
				check()
			}
			traffic.awaitVisits()
		}
	}
	for _, n := range s.Nodes {
		n.CheckNoFormatErrors()
	}
}

func checkRunsBinary(n *harness.Node, want string) {
	n.Cluster.T.Helper()
	if got, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", n.PID())); err != nil || got != want {
		n.Cluster.T.Fatalf("%s runs %s, want %s: %v", n.Name, got, want, err)
	}
}
