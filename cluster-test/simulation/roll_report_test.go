package simulation

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/rolls"
	"github.com/weir-lb/weir/node/feature/rolls/rollreport"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/monitor"
)

// exitUnhealthy is the exit code of "weir status" if there are problems.
const exitUnhealthy = 6

// scriptedRoll sends what the command would, so that a test can end it at any point as SIGKILL does.
type scriptedRoll struct {
	*nodetest.Cluster
	via      *nodetest.Node
	backends []*nodetest.Backend
	report   rollreport.Report
}

func startScriptedRoll(c *nodetest.Cluster, sticky string, names ...string) *scriptedRoll {
	r := &scriptedRoll{Cluster: c, report: rollreport.Report{ID: "0000000a", State: rollreport.Running}}
	for _, name := range names {
		b := c.AddBackend(name)
		r.backends = append(r.backends, b)
		r.report.Servers = append(r.report.Servers, rollreport.Server{Addresses: []string{b.Addr}, Phase: rollreport.Pending})
	}
	c.SetSRV("_http._tcp.app.test", r.backends...)
	conf := "resolver " + nodetest.NameServer + " ipv6=off valid=1s; upstream other { server " + r.backends[0].Addr + "; }" +
		"upstream app { zone app 64k; server app.test service=http resolve; sticky " + sticky + "; }" + nodetest.ProxyToApp
	if len(c.Nodes) == 0 {
		startAddedNode(c, conf)
	} else {
		c.Start(conf)
	}
	r.via = c.Nodes[0]
	c.AwaitBackends(strings.Join(names, " "))
	return r
}

func (r *scriptedRoll) send(upstream string, report rollreport.Report) error {
	_, err := rolls.ReportEndpoint.Send(r.T.Context(), r.via.Client(), admin.Params{"upstream": upstream}, report)
	return err
}

func (r *scriptedRoll) last(n *nodetest.Node, upstream string) (rollreport.Roll, error) {
	return rolls.GetEndpoint.Call(r.T.Context(), n.Client(), admin.Params{"upstream": upstream})
}

// enter sets the admin state of a server, and reports its phase.
func (r *scriptedRoll) enter(server int, phase rollreport.Phase) {
	r.T.Helper()
	switch phase {
	case rollreport.Draining:
		r.mark(server, "drain", r.report.ID)
	case rollreport.Restarted, rollreport.Reverted:
		r.via.MustRun("upstream", "reset", "app", r.backends[server].Addr)
	default:
		r.mark(server, "down", r.report.ID)
	}
	r.report.Servers[server].Phase = phase
	r.Must(r.send("app", r.report))
}

func (r *scriptedRoll) mark(server int, state, id string) {
	r.via.MustRun("upstream", state, "app", r.backends[server].Addr, "--reason", "roll "+id)
}

// pollFor shows for a time that the roll is alive.
func (r *scriptedRoll) pollFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(time.Second) {
		_, _ = servers.UsageEndpoint.Call(r.T.Context(), r.via.Client(), admin.Params{"upstream": "app", "roll": r.report.ID})
	}
}

// expectStatus checks the exit code of "weir status" on all nodes, and that its output has some texts.
func (r *scriptedRoll) expectStatus(wantCode int, texts ...string) {
	r.T.Helper()
	for _, n := range r.Running() {
		code, out := n.Run("status")
		if code != wantCode || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
			r.T.Fatalf("%s: want exit code %d and %q, got %d:\n%s", n.Name, wantCode, texts, code, out)
		}
	}
}

func TestAbandonedRollIsWarning(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	testtier.Race(t)
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		r := startScriptedRoll(c, "cookie srv", "a", "b", "c", "d")
		a := r.backends[0].Addr
		b := r.backends[1].Addr
		third := r.backends[2].Addr
		r.enter(0, rollreport.Restarting)
		r.enter(0, rollreport.Restarted)
		r.enter(1, rollreport.Restarting)
		r.enter(2, rollreport.Draining)
		r.pollFor(25 * time.Second)
		r.expectStatus(0, "notice: roll of app is running: 1 of 4 servers restarted; "+b+" is restarting, "+third+" is draining; started by ")

		time.Sleep(22 * time.Second)
		r.expectStatus(exitUnhealthy, "roll of app was abandoned", b+" down, "+third+" draining", "--resume", `"weir upstream up app SERVER"`)
		var status monitor.StatusReport
		_, out := c.Nodes[1].Run("status", "-o", "json")
		c.Must(json.Unmarshal([]byte(out), &status))
		if len(status.Rolls) != 1 || status.Rolls[0].State != rollreport.Abandoned || status.Problems[0].Kind != rolls.KindRollAbandoned {
			t.Fatal(out)
		}

		r.report.ID = "0000000b"
		c.Must(r.send("app", r.report))
		r.expectStatus(0, "roll of app is running")
		r.mark(1, "down", rollreport.StoppedID)
		r.mark(2, "drain", rollreport.StoppedID)
		r.report.State = rollreport.Failed
		r.report.Reason = "exit\nstatus 1"
		c.Must(r.send("app", r.report))
		time.Sleep(time.Second)
		r.expectStatus(exitUnhealthy, "roll of app has failed: it has left "+b+" down, "+third+" draining; exit status 1")
		r.via.MustRun("upstream", "up", "app", b)
		time.Sleep(time.Second)
		r.expectStatus(0, "notice: roll of app has failed: 1 of 4 servers restarted; exit status 1")

		events := c.Nodes[2].MustRun("events")
		for _, want := range []string{"roll of app started by", a + " is restarted; 1 of 4", "roll of app was abandoned", "roll of app failed"} {
			if !strings.Contains(events, want) {
				t.Errorf("no event has %q:\n%s", want, events)
			}
		}
		if audit := r.via.MustRun("audit"); strings.Count(audit, "roll.report") != 3 {
			t.Errorf("want two starts and an end:\n%s", audit)
		}
	})
}

func TestNodeThatMissesPollsDoesNotAbandonRoll(t *testing.T) {
	t.Parallel()
	testtier.Slow(t)
	nodetest.Run(t, 3, func(c *nodetest.Cluster) {
		r := startScriptedRoll(c, "cookie srv", "a", "b")
		r.enter(0, rollreport.Draining)
		repair := c.Partition(c.Nodes[2])
		r.pollFor(40 * time.Second)
		repair()
		c.Nodes[1].Kill()
		c.Nodes[1].Start()
		r.pollFor(25 * time.Second)
		r.expectStatus(0, "roll of app is running")
		if events := r.via.MustRun("events"); strings.Contains(events, "abandoned") {
			t.Error(events)
		}
	})
}

func TestRollReportIsKeptAsLongAsItsUpstream(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 0, func(c *nodetest.Cluster) {
		r := startScriptedRoll(c, "cookie srv", "a")
		large := rollreport.Report{ID: "large", State: rollreport.Succeeded, Upstreams: []string{"app"}}
		for i := range rollreport.MaxAddresses {
			large.Servers = append(large.Servers, rollreport.Server{Addresses: []string{fmt.Sprintf("10.0.%d.%d:80", i/256, i%256)}, Phase: "restarted"})
		}
		c.Must(r.send("other", large))
		c.Must(r.send("app", r.report))
		r.via.Kill()
		r.via.Start()
		got, err := r.last(r.via, "other")
		if err != nil || len(got.Servers) != len(large.Servers) || !slices.Equal(got.Upstreams, []string{"other", "app"}) || got.Actor == "" {
			t.Fatal(err, len(got.Servers), got.Upstreams, got.Actor)
		}
		for name, c := range map[string]struct {
			upstream string
			report   rollreport.Report
			want     admin.ErrorCode
		}{
			"a late report":          {"other", rollreport.Report{ID: "large", State: rollreport.Running}, admin.Conflict},
			"the end of another one": {"app", rollreport.Report{ID: "x", State: rollreport.Failed}, admin.Conflict},
			"an invalid state":       {"app", rollreport.Report{ID: "x", State: rollreport.Abandoned}, admin.BadRequest},
			"no address":             {"app", rollreport.Report{ID: "x", State: "running", Servers: []rollreport.Server{{Phase: "closing"}}}, admin.BadRequest},
			"an unknown upstream":    {"none", r.report, admin.UpstreamNotFound},
		} {
			if err := r.send(c.upstream, c.report); admin.CodeOf(err) != c.want {
				t.Errorf("%s: %v", name, err)
			}
		}
		conf := r.via.Conf()
		for _, text := range []string{strings.Replace(conf, "upstream other", "upstream renamed", 1), conf} {
			r.via.WriteFile("weir.conf", text)
			r.via.MustRun("-s", "reload")
			time.Sleep(3 * time.Second)
		}
		_, err = rolls.DeleteEndpoint.Call(c.T.Context(), r.via.Client(), admin.Params{"upstream": "app"})
		c.Must(err)
		for _, upstream := range []string{"app", "other"} {
			if _, err := r.last(r.via, upstream); admin.CodeOf(err) != admin.NotFound {
				t.Errorf("%s: %v", upstream, err)
			}
		}
	})
}

func TestRollMovesOpenTabsOnce(t *testing.T) {
	t.Parallel()
	for name, sticky := range map[string]string{"cookie": "cookie srv", "route": "route $cookie_route"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name != "cookie" {
				testtier.Slow(t)
			}
			nodetest.Run(t, 2, func(c *nodetest.Cluster) { moveOpenTabs(startScriptedRoll(c, sticky, "a", "b", "c", "d", "e")) })
		})
	}
}

func moveOpenTabs(r *scriptedRoll) {
	type tab struct {
		*nodetest.User
		history string // the names of its servers
	}
	tabs := make([]tab, 40)
	poll := func(via *nodetest.Node) {
		for i := range tabs {
			tab := &tabs[i]
			if tab.User == nil {
				tab.User = r.NewUser()
			} else if !strings.HasPrefix(tab.Get(via.Addr.String(), "/account"), "401") {
				continue
			}
			tab.history += tab.Get(via.Addr.String(), "/login")
		}
	}
	poll(r.via)
	for i, b := range r.backends {
		r.enter(i, rollreport.Restarting)
		time.Sleep(time.Second)
		b.Kill()
		poll(r.Nodes[i%2])
		b.Start()
		r.enter(i, rollreport.Restarted)
	}
	users := map[byte]int{}
	for _, tab := range tabs {
		users[tab.history[len(tab.history)-1]]++
		if len(strings.TrimPrefix(tab.history, "ae")) > 2 {
			r.T.Errorf("a user has logged in on %s", tab.history)
		}
	}
	for _, name := range []byte("abcd") {
		if users[name] < 2 || users[name] > 20 {
			r.T.Errorf("%c has %d of 40 users", name, users[name])
		}
	}
}
