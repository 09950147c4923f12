package ingress

import (
	"bytes"
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/kubernetes"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testbuild"
	"github.com/weir-lb/weir/internal/testtier"
)

// oldImage has the last version whose chart generated the cluster secret itself.
const oldImage = "weir-old"

// TestChartInstallation has what is too slow for TestController, which also runs with the race detector.
func TestChartInstallation(t *testing.T) {
	testtier.Slow(t)
	oldChart := t.TempDir()
	extract := exec.Command("tar", "-x", "-C", oldChart)
	extract.Stdin = bytes.NewReader(program.GitArchive(t, chartDir(), testbuild.FourthVersion))
	if _, err := kubernetes.Output(extract); err != nil {
		t.Fatal(err)
	}
	e := startEnvironment(t)
	e.AddImage(oldImage, testbuild.Commit(t, testbuild.FourthVersion))
	t.Run("Validation", func(t *testing.T) { testChartValidation(t, e) })
	for name, test := range map[string]func(*testing.T, *environment, string){"Helm": testHelmUpgrade, "Apply": testAppliedUpgrade} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, e, oldChart)
		})
	}
}

func testChartValidation(t *testing.T, e *environment) {
	for _, test := range chartCases() {
		e.AddNamespace(test.name, "privileged")
		for document := range strings.SplitSeq(renderChart(t, chartDir(), test.name, test.values), "\n---\n") {
			if strings.Contains(document, "monitoring.coreos.com") { // the cluster lacks these definitions
				continue
			}
			if err := e.Validate(test.name, document); err != nil {
				t.Errorf("%s: %v", test.name, err)
			}
		}
	}
}

func (c *controller) clusterValues(image string) string {
	return fmt.Sprintf(`{cluster: true, replicas: %d, shutdownDelay: 0s, tcp: {8080: app/other:80},
  ingressClass: {name: %s, controller: example.test/%[2]s}, image: {repository: %[3]s}}`, c.replicas, c.class, image)
}

func testHelmUpgrade(t *testing.T, e *environment, oldChart string) {
	s := (&controller{environment: e, class: "helm", replicas: 2}).newSite(t)
	e.AddNamespace(s.class, "restricted")
	_, err := e.Helm("install", "weir", oldChart, "-n", s.class, "-f", e.WriteFile("helm.yaml", s.clusterValues(oldImage)))
	s.must(err)
	s.checkUpgrade(func() error {
		_, err := e.Helm("upgrade", "weir", chartDir(), "-n", s.class, "--reuse-values", "--set", "image.repository=weir")
		return err
	})

	impaired, healthy := s.pods()[0], s.pods()[1]
	s.await(fromOther, func() string { return s.ask(healthy, "28080", "/") })
	e.Network.Block(impaired.Host, e.Control)
	s.await(impaired.Name+" takes no traffic && cut off from the Kubernetes API server", weirOutput(healthy, "status"))
	s.await(`\A503`, func() string { return s.ask(impaired, "10254", "/healthz") })
	e.Network.Heal()
	s.await(`\A200`, func() string { return s.ask(impaired, "10254", "/healthz") })

	_, err = e.Helm("rollback", "weir", "-n", s.class)
	s.must(err)
	s.awaitDataOnAll(impaired, healthy)
}

func testAppliedUpgrade(t *testing.T, e *environment, oldChart string) {
	s := (&controller{environment: e, class: "applied", replicas: 3}).newSite(t)
	e.AddNamespace(s.class, "restricted")
	apply := func(dir, image string) error {
		return e.Apply(s.class, renderChart(t, dir, s.class, s.clusterValues(image)))
	}
	s.must(apply(oldChart, oldImage))
	s.checkUpgrade(func() error { return apply(chartDir(), "weir") })
	for _, s.replicas = range []int{1, 5} {
		s.must(apply(chartDir(), "weir"))
		s.awaitDataOnAll()
	}
}

// checkUpgrade checks that an upgrade replaces all pods, and keeps the secret, the replicated data and the pods of sticky clients.
func (s *site) checkUpgrade(upgrade func() error) {
	s.t.Helper()
	old, err := s.AwaitPods(s.t.Context(), s.class, "weir", s.replicas)
	s.must(err)
	s.await(`of cluster ingress: healthy`, weirOutput(old[0], "status"))
	_, err = old[0].Exec("weir", "token", "create", "before-upgrade", "--role", "viewer")
	s.must(err)
	want := s.clusterSecret("weir-ingress")
	s.add("affinity: cookie", "path: /own ;; affinity: cookie")
	first := s.do("/own")
	s.must(upgrade())
	s.awaitDataOnAll(old...)
	for range 3 {
		request := "/own | Cookie: " + regexp.MustCompile(`INGRESSCOOKIE=[^;]*`).FindString(first)
		s.expectAt(s.pods()[0], request, regexp.MustCompile(`(?m)^pod: .*`).FindString(first))
	}
	if want == "" || s.clusterSecret("weir-ingress") != want || s.clusterSecret("weir-ingress-cluster") != want {
		s.t.Error("the upgrade has changed the secret")
	}
}

func (s *site) awaitDataOnAll(old ...*kubernetes.Pod) {
	s.t.Helper()
	pods, err := s.AwaitPods(s.t.Context(), s.class, "weir", s.replicas, old...)
	s.must(err)
	member := regexp.MustCompile(`(?m)^\W*weir-ingress-\d`)
	for _, p := range pods {
		s.await(fmt.Sprintf(`\A%d members`, s.replicas), func() string {
			out := weirOutput(p, "cluster", "members")()
			return fmt.Sprintf("%d members\n%s", len(member.FindAllString(out, -1)), out)
		})
		s.await(`of cluster ingress: healthy`, weirOutput(p, "status"))
		s.await("before-upgrade", weirOutput(p, "token", "list"))
	}
}

func (s *site) clusterSecret(name string) string {
	var object struct{ Data map[string]string }
	s.must(s.Call(http.MethodGet, kubernetes.Path("v1", "Secret", s.class, name), nil, &object))
	return object.Data["cluster.secret"]
}

// weirOutput returns a function that runs a command in a pod.
func weirOutput(p *kubernetes.Pod, args ...string) func() string {
	return func() string {
		out, _ := p.Exec(append([]string{"weir"}, args...)...) // the output has the error
		return out
	}
}
