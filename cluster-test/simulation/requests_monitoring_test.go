package simulation

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-lb/weir/internal/testing/nodetest"
)

// TestRequestsCanOmitMonitoring checks the list that the dashboard reads, on a site that also traces the dashboard's own requests.
func TestRequestsCanOmitMonitoring(t *testing.T) {
	t.Parallel()
	nodetest.Run(t, 2, func(c *nodetest.Cluster) {
		app := c.AddBackend("app")
		c.Start(`trace_requests 100 if=$request_uri;
			server { listen 80;
				location /api { api; limit_except GET { deny all; } }
				location /api/shop { proxy_pass http://` + app.Addr + `/; }
				location = /dashboard { dashboard; }
				location /private { api; deny all; }
				location /static { return 200; } }`)
		n := c.Nodes[0]
		for _, path := range []string{"/api/shop", "/static", "/unmatched", "/private", "/dashboard", "/api/weir/2/health"} {
			c.Nodes[1].Get(path)
			time.Sleep(time.Second)
		}
		expect := func(source, output, want string) {
			var got []string
			for _, m := range regexp.MustCompile(`"uri": ?"([^"]+)`).FindAllStringSubmatch(output, -1) {
				got = append(got, m[1])
			}
			slices.Sort(got)
			if strings.Join(got, " ") != want {
				c.T.Errorf("%s: got %q, want %q, in %.200s", source, got, want, output)
			}
		}
		const all = "/api/shop /api/weir/2/health /dashboard /private /static /unmatched"
		expect("weir requests", n.MustRun("requests", "-o", "json"), all)
		for path, want := range map[string]string{
			"2/requests?":                         all,
			"2/requests?monitoring=true":          all,
			"2/requests?monitoring=false":         "/api/shop /private /static /unmatched",
			"2/requests?monitoring=false&limit=2": "/private /unmatched",
		} {
			expect(path, n.Get("/api/weir/"+path+"&node="+c.Nodes[1].Name), want)
		}
	})
}
