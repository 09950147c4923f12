package ingress

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/node/ingress"
)

// annotationCase shows that an annotation changes what happens to a request: want must match with it, and must not without it.
type annotationCase struct {
	annotation string // the first entry of a description is the one under test; see site.object
	request    string
	want       string
	beside     string             // describes an older Ingress of the host
	probe      func(*site) string // replaces request
}

func testAnnotations(t *testing.T, c *controller) {
	cases := slices.Concat(routingCases(), backendCases(), tuningCases(), tlsCases(), accessCases(), authCases(), corsCases(), affinityCases(),
		canaryCases(), otherCases())
	tested := map[string]bool{"weir/acme": true, "weir/health-check": true, "enable-global-auth": true} // by testCluster and testConfigMap
	type prepared struct{ with, without *site }
	sites := make([]prepared, len(cases))
	for i, tt := range cases {
		name, _, _ := strings.Cut(tt.annotation, ":")
		tested[name] = true
		_, rest, _ := strings.Cut(tt.annotation, " ;; ")
		sites[i] = prepared{with: c.newSite(t).create(tt.beside, tt.annotation), without: c.newSite(t).create(tt.beside, rest)}
	}
	c.newSite(t).sync()
	for _, name := range ingress.SupportedAnnotations() {
		if !tested[name] {
			t.Errorf("no case for %s", name)
		}
	}
	// The cases mostly wait, so they run at once, whatever the limit of -parallel.
	results := make(chan struct{}, 8)
	for i, tt := range cases {
		results <- struct{}{}
		go func() {
			defer func() { <-results }()
			t.Run(fmt.Sprintf("%.50s", strings.ReplaceAll(tt.annotation, "/", "")), func(t *testing.T) { tt.check(t, sites[i].with, sites[i].without) })
		}()
	}
	for range cap(results) {
		results <- struct{}{}
	}
}

// create is add without the wait.
func (s *site) create(beside, description string) *site {
	s.t.Helper()
	name := strings.TrimSuffix(s.host, ".example.test")
	if beside != "" {
		s.must(s.ApplyObject(s.object(name+"-b", beside)))
	}
	s.must(s.ApplyObject(s.object(name+"-a", description)))
	return s
}

func (tt *annotationCase) check(t *testing.T, with, without *site) {
	probe := tt.probe
	if probe == nil {
		probe = func(s *site) string { return s.do(tt.request) }
	}
	with.t = t
	without.t = t
	with.await(tt.want, func() string { return probe(with) })
	if got := probe(without); without.matches(got, tt.want) {
		t.Errorf("%q also matches without the annotation:\n%.1500s", tt.want, got)
	}
}

// repeat returns a probe that sends a request several times, and lists the different matches of a pattern's group.
func repeat(count int, request, pattern string) func(*site) string {
	re := regexp.MustCompile("(?m)" + pattern)
	return func(s *site) string {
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
func received(request string) func(*site) string {
	return func(s *site) string {
		id := fmt.Sprint(time.Now().UnixNano(), s.host)
		text := s.do(request + " | X-Record: " + id)
		for range 10 {
			if record := s.recorded("other", id); strings.Contains(record, "pod: ") {
				return strings.ReplaceAll(text, "\n", "\nclient ") + "\n" + record
			}
			time.Sleep(50 * time.Millisecond)
		}
		return ""
	}
}

// backendFinishes reports whether the backend gets rid of a response that is larger than all socket buffers while the client waits.
func backendFinishes(s *site) string {
	id := fmt.Sprint(time.Now().UnixNano(), s.host)
	r := parseRequest("/ | X-Echo-Size: 40000000 | X-Record: " + id)
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	resp, err := s.open(ctx, s.transport(s.pods()[0].Host.Addr.String()+":8080", r), s.host, r)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if strings.Contains(s.recorded("web", id), "finished") {
			return "finished"
		}
	}
	return "blocked"
}

// withCookies returns a probe that gets cookies, and then runs repeat with them.
func withCookies(pattern string) func(*site) string {
	return func(s *site) string {
		var cookies []string
		for _, match := range regexp.MustCompile(`< Set-Cookie: ([^;]*)`).FindAllStringSubmatch(s.do("/"), -1) {
			cookies = append(cookies, match[1])
		}
		return repeat(24, "/ | Cookie: a=b; "+strings.Join(cookies, "; "), pattern)(s)
	}
}
