package simulation

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// The bad versions cause no 5xx response, and the good one meets malformed requests.
func TestWatchTellsOutagesFromGarbage(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	runVersionedSite(t, 2, func(s *versionedSite) {
		busy := s.Nodes[0]
		user := s.NewUser()
		defer repeatInBackground(50*time.Millisecond, func() { user.Get(busy.Addr.String(), "/page") })()
		s.apply("--watch", "20s", s.write("second", ""))

		s.expect(1, "rolled back", "apply", "--watch", "1m", s.write("closing", "location = /page { return 444; }"))
		silent := s.AddBackend("silent")
		repair := silent.Hang()
		s.expect(1, "clients are still waiting", "apply", "--watch", "1m",
			s.write("hanging", "location = /page { proxy_pass http://"+silent.Addr+"; }"))
		repair()

		r, canary := s.startWatch("good", 4*time.Second)
		if canary != busy {
			s.T.Fatalf("the canary is %s, which has no traffic", canary)
		}
		for range 30 {
			sendUnknownHTTPVersion(s.Cluster, busy)
			time.Sleep(100 * time.Millisecond)
		}
		s.awaitPhase(r, rollout.Done)
	})
}

func sendUnknownHTTPVersion(c *nodetest.Cluster, n *nodetest.Node) {
	c.T.Helper()
	conn, err := c.Clients.Dial(c.T.Context(), "tcp", fmt.Sprint(n.Addr, ":80"))
	c.Must(err)
	defer conn.Close()
	c.Must(conn.SetDeadline(time.Now().Add(time.Second)))
	_, err = io.WriteString(conn, "GET / HTTP/9.9\r\n\r\n")
	c.Must(err)
	if response, err := io.ReadAll(conn); !strings.Contains(string(response), " 505 ") {
		c.T.Fatalf("got %q, %v", response, err)
	}
}

func TestWatchMovesOnFromDrainedCanary(t *testing.T) {
	t.Parallel()
	runVersionedSite(t, 2, func(s *versionedSite) {
		_, canary := s.startWatch("second", time.Hour)
		canary.MustRun("node", "drain", "--timeout", "0")
		s.awaitServed("second", s.Others(canary)...)
		s.awaitServed("first", canary)
	})
}
