package simulation

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/feature/release"
)

// judge is a part of weir that decides whether servers fail. It gives the site's behavior to some of its servers, and returns its
// complaint, or "".
type judge func(s *judgedSite) (complaint string)

var judges = map[string]judge{
	"status of one server":  statusOfOneServer,
	"status of all servers": statusOfAllServers,
	"outlier detection":     outlierDetection,
	"roll":                  rollWatch,
	"release in steps":      func(s *judgedSite) string { return canaryRelease(s, "50,100") },
	"release at once":       func(s *judgedSite) string { return canaryRelease(s, "100") },
	"rollout watch":         func(s *judgedSite) string { return rolloutWatch(s, 30*time.Second) },
}

func TestEveryJudgeNoticesEveryFailure(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, b := range serverFailures {
		runJudges(t, b, judges, expectComplaint)
	}
}

func expectComplaint(s *judgedSite, judge judge) {
	if judge(s) == "" {
		s.T.Error("the failure was not noticed")
	}
}

func TestNoJudgeBlamesHealthyServer(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, b := range healthyBehaviors {
		runJudges(t, b, judges, func(s *judgedSite, judge judge) { s.expectNone(judge(s)) })
	}
}

// Some healthy servers have always ended their streams abruptly.
func TestNoJudgeBlamesUsualTruncations(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	abrupt := behavior{name: "abrupt streams", serve: respondThen(abort), isUsual: true}
	runJudges(t, abrupt, judges, func(s *judgedSite, judge judge) { s.expectNone(judge(s)) })
	withoutPast := map[string]judge{
		"first rollout": func(s *judgedSite) string { return rolloutWatch(s, 0) },
		"first release": func(s *judgedSite) string {
			s.start("", 0)
			return s.release("100")
		},
	}
	runJudges(t, abrupt, withoutPast, func(s *judgedSite, judge judge) { s.expectNone(judge(s)) })
}

func TestReleaseToleratesUsualGRPCErrors(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	usual := behavior{name: "UNKNOWN", request: grpcCall, serve: grpcTrailer("2"), isUsual: true}
	runJudges(t, usual, map[string]judge{"release at once": judges["release at once"]}, func(s *judgedSite, judge judge) {
		s.expectNone(judge(s))
	})
}

func runJudges(t *testing.T, b behavior, judges map[string]judge, test func(*judgedSite, judge)) {
	for name, judge := range judges {
		t.Run(b.name+"/"+name, func(t *testing.T) {
			t.Parallel()
			nodetest.Run(t, 1, func(c *nodetest.Cluster) {
				s := newJudgedSite(c, b)
				defer func() { s.stopTraffic() }()
				test(s, judge)
			})
		})
	}
}

// judgedSite is a node with the upstreams "app" and "next". A third of its requests are those of a behavior.
type judgedSite struct {
	*nodetest.Cluster
	behavior
	node        *nodetest.Node
	app, next   []*nodetest.Backend
	method      string // the directive for the balancing method
	affectsAll  bool   // all requests are those of the behavior
	stopTraffic func()
}

func newJudgedSite(c *nodetest.Cluster, b behavior) *judgedSite {
	s := &judgedSite{Cluster: c, behavior: b, node: c.Nodes[0], method: "random;", stopTraffic: func() {}}
	s.app = []*nodetest.Backend{c.AddBackend("a"), c.AddBackend("b"), c.AddBackend("c")}
	s.next = []*nodetest.Backend{c.AddBackend("d")}
	for _, backend := range slices.Concat(s.app, s.next) {
		backend.Custom.Store(new(http.HandlerFunc(serveWell)))
		if b.isUsual {
			s.adopt(backend)
		}
	}
	return s
}

// adopt gives the behavior to some backends.
func (s *judgedSite) adopt(backends ...*nodetest.Backend) {
	for _, b := range backends {
		b.Custom.Store(&s.serve)
	}
}

// conf returns the contents of an http block. Neither max_fails nor a retry hides a failure.
func (s *judgedSite) conf(target, appDirectives string) string {
	upstream := func(name, directives string, backends []*nodetest.Backend) string {
		for _, b := range backends {
			directives += fmt.Sprintf("server %s max_fails=0; ", b.Addr)
		}
		return fmt.Sprintf("upstream %s { zone %[1]s 64k; %s %s } ", name, s.method, directives)
	}
	pass := "proxy_pass http://%s; proxy_next_upstream off; proxy_read_timeout %s;"
	if s.request.isGRPC {
		pass = "grpc_pass %s; grpc_next_upstream off; grpc_read_timeout %s;"
	}
	return upstream("app", appDirectives, s.app) + upstream("next", "", s.next) +
		"server { listen 80; location / { " + fmt.Sprintf(pass, target, cmp.Or(s.readTimeout, "1s")) + " } }"
}

// start starts the node and its clients, and lets warmUp pass.
func (s *judgedSite) start(appDirectives string, warmUp time.Duration) {
	s.Start(s.conf("app", "release_key $request_id; "+appDirectives))
	s.startTraffic(warmUp)
}

func (s *judgedSite) startTraffic(warmUp time.Duration) {
	client := &http.Client{Transport: &http.Transport{DialContext: s.Clients.Dial}}
	var requests sync.WaitGroup
	sent := 0
	stop := repeatInBackground(50*time.Millisecond, func() {
		sent++
		url := "http://" + s.node.Addr.String()
		if sent%3 == 0 || s.affectsAll {
			requests.Go(func() { s.request.send(client, url+"/custom") })
		} else {
			url += fmt.Sprint("/?", sent)
			requests.Go(func() { request{}.send(client, url) })
		}
	})
	s.stopTraffic = func() {
		stop()
		requests.Wait()
		client.CloseIdleConnections()
	}
	time.Sleep(warmUp)
}

func (s *judgedSite) expectNone(complaint string) {
	if complaint != "" {
		s.T.Errorf("healthy servers were blamed:\n%s", complaint)
	}
}

// statusWith returns the output of "weir status" if it has one of the texts.
func (s *judgedSite) statusWith(texts ...string) string {
	_, status := s.node.Run("status")
	if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(status, text) }) {
		return status
	}
	return ""
}

func statusOfOneServer(s *judgedSite) string {
	s.adopt(s.app[0])
	s.start("", 30*time.Second)
	return s.statusWith(s.app[0].Addr + " fails far more often than its peers")
}

func statusOfAllServers(s *judgedSite) string {
	s.start("", 70*time.Second)
	s.adopt(s.app...)
	time.Sleep(20 * time.Second)
	return s.statusWith("requests fail", "attempts have failed")
}

func outlierDetection(s *judgedSite) string {
	s.adopt(s.app[0])
	s.start("outlier_detection latency=off;", 35*time.Second) // a server that hangs is slow, whoever gives up
	if log := s.node.Log(); strings.Contains(log, "is an outlier") {
		return log
	}
	return ""
}

func rollWatch(s *judgedSite) string {
	s.start("", 10*time.Second)
	s.node.InstallHook(deployProgram, func(_ context.Context, args []string) (string, error) {
		s.adopt(s.app[slices.IndexFunc(s.app, func(b *nodetest.Backend) bool { return b.Addr == args[0] })])
		return "", nil
	})
	code, output := s.node.Run("upstream", "roll", "app", "--until-idle", "1s", "--watch", "10s", "--", deployProgram, "{address}")
	if code == 0 {
		return ""
	}
	checkMatch(s.Cluster, output, "does worse since its restart: error rate")
	return output
}

func canaryRelease(s *judgedSite, steps string) string {
	s.adopt(s.next...)
	s.start("", 20*time.Second)
	return s.release(steps)
}

func (s *judgedSite) release(steps string, options ...string) (complaint string) {
	s.node.MustRun(append([]string{"release", "start", "app", "--to", "next", "--steps", steps, "--interval", "15s"}, options...)...)
	s.AwaitWithin(2*time.Minute, "the end of the release", func() error {
		list, err := s.node.Client().CanaryReleases(s.T.Context())
		switch {
		case err != nil:
			return err
		case list[0].State == release.RolledBack:
			if text := list[0].LastLogEntry().Text; !strings.Contains(text, "latency") { // a server that hangs is slow, whoever gives up
				complaint = text
			}
		case list[0].State != release.Promoted:
			return fmt.Errorf("it is %s: %s", list[0].State, list[0].Waiting)
		}
		return nil
	})
	return complaint
}

func rolloutWatch(s *judgedSite, warmUp time.Duration) string {
	return rolloutWatchFor(s, warmUp, "15s")
}

func rolloutWatchFor(s *judgedSite, warmUp time.Duration, watch string) string {
	s.adopt(s.next...)
	s.node.MainConf = "shared_config { local local; }"
	s.Must(os.Mkdir(s.node.Path("local"), 0o700))
	s.Start("")
	write := func(target string) string {
		return s.node.WriteFile("site.conf", "http { access_log off; "+s.conf(target, "")+" }")
	}
	s.node.MustRun("config", "apply", "--now", write("app"))
	s.startTraffic(warmUp)
	code, output := s.node.Run("config", "apply", "--watch", watch, write("next"))
	if code == 0 {
		return ""
	}
	checkMatch(s.Cluster, output, "client-facing errors rose")
	return output
}

// request is a kind of request. The zero value is a GET whose client reads the whole response.
type request struct {
	method      string
	isGRPC      bool
	grpcTimeout string
	timeout     time.Duration // if not 0, the client disconnects after that time
}

var grpcCall = request{method: http.MethodPost, isGRPC: true}

func (r request) send(client *http.Client, url string) {
	ctx := context.Background()
	if r.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.timeout)
		defer cancel()
	}
	req, _ := http.NewRequestWithContext(ctx, r.method, url, nil) // the method and the URL are valid
	if r.isGRPC {
		req.Header.Set("Content-Type", "application/grpc")
	}
	if r.grpcTimeout != "" {
		req.Header.Set("Grpc-Timeout", r.grpcTimeout)
	}
	if response, err := client.Do(req); err == nil {
		_, _ = io.Copy(io.Discard, response.Body) // many responses are truncated
		response.Body.Close()
	}
}
