package clustertest

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// lastWithoutReplication is the last release whose old process gets no state from the new one.
const lastWithoutReplication = "262c154"

// loginSite is a cluster with learned sessions and two keyval zones.
type loginSite struct {
	*cluster
	client *http.Client // uses keepalive
	ids    atomic.Int64
}

func startLoginSite(t *testing.T, nodes int, binary string) *loginSite {
	t.Helper()
	s := &loginSite{cluster: newCluster(t, nodes), client: &http.Client{Timeout: testTimeout, Transport: &http.Transport{}}}
	servers := ""
	for i := range 3 {
		backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if id := r.URL.Query().Get("login"); id != "" {
				http.SetCookie(w, &http.Cookie{Name: "sid", Value: id})
			}
			fmt.Fprint(w, i)
		}))
		t.Cleanup(backend.Close)
		servers += "server " + backend.Listener.Addr().String() + " max_fails=0; "
	}
	for _, n := range s.nodes {
		n.http = fmt.Sprintf(`upstream app { zone app 64k; %s sticky learn create=$upstream_cookie_sid lookup=$arg_sid zone=sessions:8m header sync; }
			keyval_zone zone=local:8m state=%s; keyval_zone zone=synced:8m sync;
			server { listen %s; location / { proxy_pass http://app; } location /api { api write=on; } }`, servers, n.path("keyval.json"), n.addr)
		n.writeConf()
	}
	present := s.binary
	s.binary = binary
	s.start()
	s.binary = present
	t.Cleanup(s.client.CloseIdleConnections)
	for _, n := range s.nodes {
		s.await("a write through "+n.name, func() error {
			if s.addKey(n, "synced") == "" { // until the new cluster has agreed on its feature level
				return errors.New("refused")
			}
			return nil
		})
	}
	return s
}

func (s *loginSite) do(n *clusterNode, method, path, body string) (status int, text string) {
	r, err := http.NewRequest(method, "http://"+n.addr+path, strings.NewReader(body))
	if err != nil {
		s.t.Error(err)
		return 0, ""
	}
	response, err := s.client.Do(r)
	if err != nil {
		s.t.Errorf("%s: %v", n.name, err)
		return 0, ""
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if err != nil {
		s.t.Errorf("%s: %v", n.name, err)
	}
	return response.StatusCode, string(b)
}

// login creates a session on a node, and returns a function that checks its routing on any node.
func (s *loginSite) login(on *clusterNode) (check func(*clusterNode)) {
	id := fmt.Sprint(s.ids.Add(1))
	_, home := s.do(on, "GET", "/?login="+id, "")
	return func(n *clusterNode) {
		if _, got := s.do(n, "GET", "/?sid="+id, ""); got != home {
			s.t.Errorf("session %s from %s: %s routed it to backend %q, not %q", id, on.name, n.name, got, home)
		}
	}
}

// addKey returns the new key, or "" if the write was not acknowledged.
func (s *loginSite) addKey(n *clusterNode, zone string) string {
	key := fmt.Sprintf(`"k%d"`, s.ids.Add(1))
	if status, text := s.do(n, "POST", "/api/9/http/keyvals/"+zone, "{"+key+`:"v"}`); status != http.StatusCreated {
		s.t.Logf("%s: %s", n.name, text)
		return ""
	}
	return key
}

func (s *loginSite) checkKeys(n *clusterNode, zone string, keys []string) {
	s.t.Helper()
	_, all := s.do(n, "GET", "/api/9/http/keyvals/"+zone, "")
	for _, key := range keys {
		if key == "" || !strings.Contains(all, key) {
			s.t.Errorf("zone %s on %s lacks key %q, one of %d", zone, n.name, key, len(keys))
			return
		}
	}
}

// TestUpgradeKeepsClusterLogins logs in on each node and returns on the next, over keepalive connections, while all are upgraded.
func TestUpgradeKeepsClusterLogins(t *testing.T) {
	t.Parallel()
	s := startLoginSite(t, 3, buildWeir(t))
	var clients sync.WaitGroup
	var stop atomic.Bool
	for i, n := range s.nodes {
		clients.Go(func() {
			var local, synced []string
			for !stop.Load() && !t.Failed() {
				s.login(n)(s.nodes[(i+1)%len(s.nodes)])
				local, synced = append(local, s.addKey(n, "local")), append(synced, s.addKey(n, "synced"))
			}
			s.checkKeys(n, "local", local)
			s.checkKeys(n, "synced", synced)
		})
	}
	defer clients.Wait()
	defer stop.Store(true)
	for _, n := range s.nodes {
		n.upgrade()
		s.awaitFormed()
	}
}

// TestUpgradeAcrossReplication upgrades from a version without replication, back to it, and forward again.
func TestUpgradeAcrossReplication(t *testing.T) {
	t.Parallel()
	former := buildCommit(t, lastWithoutReplication)
	s := startLoginSite(t, 1, former)
	n := s.nodes[0]
	var checks []func(*clusterNode)
	var local, synced []string
	for _, binary := range []string{s.binary, former, s.binary, s.binary} {
		for range 6 {
			checks = append(checks, s.login(n))
		}
		local, synced = append(local, s.addKey(n, "local")), append(synced, s.addKey(n, "synced"))
		n.cli("upgrade", "--binary", binary, "--watch", "300ms")
		n.adoptNewProcess()
		for _, check := range checks {
			check(n)
		}
		s.checkKeys(n, "local", local)
		s.checkKeys(n, "synced", synced)
	}
	state, err := os.ReadFile(n.path("keyval.json"))
	if err != nil || !strings.Contains(string(state), local[0]) || strings.Contains(n.log(), "[alert]") {
		t.Errorf("state file: %v: %s\n%s", err, state, n.log())
	}
}
