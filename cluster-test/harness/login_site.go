package harness

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// LoginSite is a cluster with learned sessions, sticky cookies, a consistent hash, a cache and two keyval zones.
type LoginSite struct {
	*Cluster
	Client *http.Client // uses keepalive
	IDs    atomic.Int64
}

// StartLoginSite starts a LoginSite whose nodes run binary.
func StartLoginSite(t *testing.T, nodes int, binary string) *LoginSite {
	t.Helper()
	s := &LoginSite{Cluster: NewCluster(t, nodes), Client: &http.Client{Timeout: Timeout, Transport: &http.Transport{}}}
	s.AwaitRequestsAtShutdown = true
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
	for _, n := range s.Nodes {
		n.HTTP = fmt.Sprintf(`upstream app { zone app 64k; %s sticky learn create=$upstream_cookie_sid lookup=$arg_sid zone=sessions:8m header sync; }
			keyval_zone zone=local:8m state=%s; keyval_zone zone=synced:8m sync;
			upstream cookie { zone cookie 64k; %[1]s sticky cookie srv; } upstream edited { zone edited 64k; server 127.0.0.1:1; }
			upstream hash { zone hash 64k; hash $arg_user consistent; %[1]s }
			proxy_cache_path cache keys_zone=pages:1m;
			server { listen %[3]s; location / { proxy_pass http://app; } location /api { api write=on; }
				location /hash { proxy_pass http://hash; }
				location /cookie { proxy_pass http://cookie; } location /cached { proxy_pass http://app; proxy_cache pages; proxy_cache_valid 1h; add_header X-Cache $upstream_cache_status; } }`,
			servers, n.Path("keyval.json"), n.Addr)
		n.WriteConf()
	}
	present := s.Binary
	s.Binary = binary
	s.Start()
	s.Binary = present
	t.Cleanup(s.Client.CloseIdleConnections)
	for _, n := range s.Nodes {
		s.Await("a write through "+n.Name, func() error {
			if s.AddKey(n, "synced") == "" { // until the new cluster has agreed on its feature level
				return errors.New("write rejected")
			}
			return nil
		})
	}
	return s
}

// Do sends a request to a node. If that fails, it reports a test error and returns status 0.
func (s *LoginSite) Do(n *Node, method, path, body string) (status int, text string) {
	r, err := http.NewRequest(method, "http://"+n.Addr+path, strings.NewReader(body))
	if err != nil {
		s.T.Error(err)
		return 0, ""
	}
	response, err := s.Client.Do(r)
	if err != nil {
		s.T.Errorf("%s: %v", n.Name, err)
		return 0, ""
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if err != nil {
		s.T.Errorf("%s: %v", n.Name, err)
	}
	return response.StatusCode, string(b)
}

// AddKey returns the new key, or "" if the write was not acknowledged.
func (s *LoginSite) AddKey(n *Node, zone string) string {
	key := fmt.Sprintf(`"k%d"`, s.IDs.Add(1))
	if status, text := s.Do(n, "POST", "/api/9/http/keyvals/"+zone, "{"+key+`:"v"}`); status != http.StatusCreated {
		s.T.Logf("%s: %s", n.Name, text)
		return ""
	}
	return key
}
