package ingress

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/cluster-test/kubernetes"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/node/ingress"
)

// annotationCase shows that an annotation changes what happens to a request: want must match with it, and must not without it.
type annotationCase struct {
	annotation string // the first entry of a description is the one under test; see virtualHost.object
	request    string
	want       string
	beside     string                    // describes an older Ingress of the host
	probe      func(*virtualHost) string // replaces request
}

// preparedCase is a case with two hosts, of which only one has the annotation.
type preparedCase struct {
	annotationCase
	with, without *virtualHost
}

// prepareCases passes the Ingresses of the cases to apply.
func prepareCases(cases []annotationCase, newHost func() *virtualHost, apply func(namespace string, ingress kubernetes.Object) error) (list []preparedCase) {
	create := func(beside, description string) *virtualHost {
		s := newHost()
		name := strings.TrimSuffix(s.host, ".example.test")
		if beside != "" {
			s.must(apply(s.object(name+"-b", beside)))
		}
		s.must(apply(s.object(name+"-a", description)))
		return s
	}
	for _, tt := range cases {
		_, rest, _ := strings.Cut(tt.annotation, " ;; ")
		list = append(list, preparedCase{annotationCase: tt, with: create(tt.beside, tt.annotation), without: create(tt.beside, rest)})
	}
	return list
}

// allAnnotationCases fails the test if a supported annotation has no case.
func allAnnotationCases(t *testing.T) []annotationCase {
	cases := slices.Concat(routingCases(), backendCases(), tuningCases(), tlsCases(), accessCases(), authCases(), corsCases(), affinityCases(),
		canaryCases(), otherCases())
	tested := map[string]bool{"weir/acme": true, "weir/health-check": true, "enable-global-auth": true} // by testCluster and testConfigMap
	tested["session-cookie-change-on-failure"] = true                                                   // by TestCookieSurvivesRefusedConnection
	for _, tt := range cases {
		name, _, _ := strings.Cut(tt.annotation, ":")
		tested[name] = true
	}
	for _, name := range ingress.SupportedAnnotations() {
		if !tested[name] {
			t.Errorf("no case for %s", name)
		}
	}
	return cases
}

// testAnnotations runs the cases that depend on the pod or on the watches: DNS, temporary files, ports, logs and Secrets.
func testAnnotations(t *testing.T, c *controller) {
	needsPod := regexp.MustCompile(`^(auth-url|auth-cache-key|auth-secret|auth-tls-secret|custom-headers|ssl-passthrough|` +
		`client-body-buffer-size|enable-access-log):`)
	selected := slices.DeleteFunc(allAnnotationCases(t), func(tt annotationCase) bool { return !needsPod.MatchString(tt.annotation) })
	cases := prepareCases(selected, func() *virtualHost { return c.newSite(t).virtualHost }, c.ApplyObject)
	c.newSite(t).sync()
	runCases(t, cases)
}

// TestAnnotationsFromManifests needs neither Kubernetes nor root.
func TestAnnotationsFromManifests(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	p := newManifestProxy(t)
	p.copiesServices = true
	cases := prepareCases(allAnnotationCases(t), p.newHost, p.apply)
	p.start()
	runCases(t, cases)
}

// runCases runs eight cases at once, whatever the limit of -parallel, because they mostly wait.
func runCases(t *testing.T, cases []preparedCase) {
	slots := make(chan struct{}, 8)
	var running sync.WaitGroup
	for _, tt := range cases {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprintf("%.50s", strings.ReplaceAll(tt.annotation, "/", "")), func(t *testing.T) { tt.check(t, tt.with, tt.without) })
		})
	}
	running.Wait()
}

func (tt *annotationCase) check(t *testing.T, with, without *virtualHost) {
	probe := tt.probe
	if probe == nil {
		probe = func(s *virtualHost) string { return s.do(tt.request) }
	}
	with.t = t
	without.t = t
	with.await(tt.want, func() string { return probe(with) })
	if got := probe(without); without.matches(got, tt.want) {
		t.Errorf("%q also matches without the annotation:\n%.1500s", tt.want, got)
	}
}

// repeat returns a probe that sends a request several times, and lists the different matches of a pattern's group.
func repeat(count int, request, pattern string) func(*virtualHost) string {
	re := regexp.MustCompile("(?m)" + pattern)
	return func(s *virtualHost) string {
		var seen []string
		for range count {
			seen = append(seen, append(re.FindStringSubmatch(s.do(request)), "", "")[1])
		}
		slices.Sort(seen)
		return strings.Join(slices.Compact(seen), " ")
	}
}

const (
	status     = `\A([0-9]+)`
	pod        = `^pod: (.*)`
	deployment = `^pod: ([a-z]+)`
	onePod     = `^web-\S+$`
)

// received returns a probe that sends a request, and adds what the pod of "other" has recorded of it. It waits briefly for a copy.
func received(request string) func(*virtualHost) string {
	return func(s *virtualHost) string {
		id := fmt.Sprint(time.Now().UnixNano(), s.host)
		text := s.do(request + " | X-Record: " + id)
		for range 10 {
			if record := s.proxy.recorded("other", id); strings.Contains(record, "pod: ") {
				return strings.ReplaceAll(text, "\n", "\nclient ") + "\n" + record
			}
			time.Sleep(50 * time.Millisecond)
		}
		return ""
	}
}

// backendFinishes reports whether the backend gets rid of a response that is larger than all socket buffers while the client waits.
func backendFinishes(s *virtualHost) string {
	id := fmt.Sprint(time.Now().UnixNano(), s.host)
	r := parseRequest("/ | X-Echo-Size: 40000000 | X-Record: " + id)
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	client := s.proxy.client()
	resp, err := client.open(ctx, client.transport(s.proxy.listenAddr("http"), r), s.host, r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if strings.Contains(s.proxy.recorded("web", id), "finished") {
			return "finished"
		}
	}
	return "blocked"
}

// withCookies returns a probe that gets cookies, and then runs repeat with them.
func withCookies(pattern string) func(*virtualHost) string {
	return func(s *virtualHost) string {
		var cookies []string
		for _, match := range regexp.MustCompile(`< Set-Cookie: ([^;]*)`).FindAllStringSubmatch(s.do("/"), -1) {
			cookies = append(cookies, match[1])
		}
		return repeat(24, "/ | Cookie: a=b; "+strings.Join(cookies, "; "), pattern)(s)
	}
}
