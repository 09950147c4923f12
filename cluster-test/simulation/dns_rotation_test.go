package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// rotatingPool is a sticky upstream whose name servers list eight of its servers, and others every two seconds.
type rotatingPool struct {
	*nodetest.Cluster
	backends []*nodetest.Backend
	rng      *rand.Rand
}

func (p *rotatingPool) drawAnswers() {
	for _, n := range p.Nodes {
		listed := slices.Clone(p.backends)
		p.rng.Shuffle(len(listed), func(i, j int) { listed[i], listed[j] = listed[j], listed[i] })
		setAddresses(n.DNS, "app.test", listed[:8]...)
	}
}

func (p *rotatingPool) rotate(rounds int, users []*nodetest.User) {
	p.T.Helper()
	for range rounds {
		p.drawAnswers()
		time.Sleep(2 * time.Second)
		p.Must(p.CheckLogins(users))
	}
}

func checkRotatingAnswers(t *testing.T, nodes int) {
	nodetest.Run(t, nodes, func(c *nodetest.Cluster) {
		p := &rotatingPool{Cluster: c, rng: rand.New(rand.NewPCG(1, 2))}
		for i := range 10 {
			p.backends = append(p.backends, c.AddBackend(fmt.Sprint("b", i)))
		}
		http := "resolver " + nodetest.NameServer + " ipv6=off; upstream app { zone app; server app.test:8080 resolve; sticky cookie srv; }" +
			nodetest.ProxyToApp
		if nodes == 0 {
			c.AddNode().HTTP = http
			p.drawAnswers()
			c.Nodes[0].Start()
		} else {
			p.drawAnswers()
			c.Start(http)
		}
		time.Sleep(5 * time.Second)
		users := c.LogIn(8 * len(c.Nodes))[:8]
		p.rotate(15, users)
		c.Nodes[0].MustRun("-s", "reload")
		p.rotate(3, users)
		for _, n := range c.Nodes[:nodes] {
			n.Quit()
			p.rotate(1, users)
			n.Start()
			p.rotate(3, users)
		}
		if status := c.Nodes[0].MustRun("status"); strings.Contains(status, "keeps changing") {
			t.Errorf("the status asks for what weir does by itself:\n%s", status)
		}

		gone := users[0].Backend
		p.backends = slices.DeleteFunc(p.backends, func(b *nodetest.Backend) bool { return b.Name == gone })
		p.rotate(12, users)
		for range 20 {
			if got := c.Nodes[0].Get("/"); got == gone {
				t.Fatalf("a new client gets %s, which is no longer listed", gone)
			}
		}
		p.rotate(30, nil)
		if got := users[0].Get(c.Nodes[0].Addr.String(), "/"); got == gone {
			t.Errorf("%s is still in use", gone)
		}

		publishBackends(c)
		time.Sleep(20 * time.Second)
		if got := users[1].Get(c.Nodes[0].Addr.String(), "/"); !strings.HasPrefix(got, "502") {
			t.Errorf("after an empty answer, a user gets %q", got)
		}
	})
}

func TestRotatingAnswersLogNobodyOut(t *testing.T) {
	t.Parallel()
	checkRotatingAnswers(t, 0)
}

func TestRotatingAnswersLogNobodyOutOfCluster(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	checkRotatingAnswers(t, 3)
}
