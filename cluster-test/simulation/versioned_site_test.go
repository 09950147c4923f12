package simulation

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// versionedSite is a cluster with a shared configuration, each version of which responds with its name at /version.
type versionedSite struct {
	*nodetest.Cluster
	backend *nodetest.Backend
}

// runVersionedSite calls test once all nodes serve the version "first".
func runVersionedSite(t *testing.T, nodes int, test func(s *versionedSite)) {
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		s := &versionedSite{Cluster: c, backend: c.AddBackend("app")}
		for _, n := range c.Nodes {
			n.MainConf = "shared_config { local local; }"
			c.Must(os.Mkdir(n.Path("local"), 0o700))
		}
		c.Start("")
		s.apply(s.write("first", ""), "--now")
		s.awaitServed("first", c.Nodes...)
		test(s)
	})
}

// write writes a version with further directives in its server, and returns its path.
func (s *versionedSite) write(name, more string) string {
	const format = "http { access_log off; server { listen 80; location = /version { return 200 %s; } location / { proxy_pass http://%s; } %s } }"
	return s.Nodes[0].WriteFile("site.conf", fmt.Sprintf(format, name, s.backend.Addr, more))
}

// expect runs "weir config" on the first node.
func (s *versionedSite) expect(wantCode int, want string, args ...string) {
	s.T.Helper()
	s.Must(checkCommandResult(s.Nodes[0], wantCode, want, append([]string{"config"}, args...)...))
}

func (s *versionedSite) apply(args ...string) {
	s.T.Helper()
	s.expect(0, "is active", append([]string{"apply"}, args...)...)
}

// startWatch applies a version, and returns once the canary serves it.
func (s *versionedSite) startWatch(name string, watch time.Duration) (r *rollout.Rollout, canary *nodetest.Node) {
	s.T.Helper()
	b, err := bundle.Pack(s.write(name, ""), bundle.PackOptions{})
	s.Must(err)
	result, err := s.Nodes[0].Client().ApplyConfig(s.T.Context(), &rollout.ApplyRequest{Bundle: *b, WatchMS: new(watch.Milliseconds())})
	s.Must(err)
	r = result.Rollout
	s.awaitPhase(r, rollout.WatchingCanary)
	canary = s.Nodes[slices.IndexFunc(s.Nodes, func(n *nodetest.Node) bool { return n.Name == r.Canary })]
	s.awaitServed(name, canary)
	return r, canary
}

// awaitPhase updates r until it is in a phase.
func (s *versionedSite) awaitPhase(r *rollout.Rollout, phase rollout.Phase) {
	s.T.Helper()
	s.Await("the phase "+string(phase), func() error {
		for r.Phase != phase {
			next, err := s.Nodes[0].Client().AwaitRollout(s.T.Context(), r)
			if err != nil || next.Phase == r.Phase {
				return errors.Join(err, fmt.Errorf("it is %s: %s", r.Phase, r.Failure))
			}
			*r = next
		}
		return nil
	})
}

func (s *versionedSite) awaitServed(name string, nodes ...*nodetest.Node) {
	s.T.Helper()
	for _, n := range nodes {
		s.AwaitWithin(time.Minute, "version "+name+" on "+n.Name, func() error {
			if got := n.Get("/version"); got != name {
				return fmt.Errorf("it serves %q", got)
			}
			return nil
		})
	}
}
