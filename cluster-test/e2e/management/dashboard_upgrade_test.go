package management

import (
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestDashboardInMixedCluster opens the dashboard of each version through a proxy that sends its API requests to the other one.
func TestDashboardInMixedCluster(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	open := openBrowser(t)
	c := harness.NewCluster(t, 2)
	mixed := harness.NewMixedCluster(c)
	for _, n := range c.Nodes {
		n.HTTP = fmt.Sprintf("server { listen %s; location = / { dashboard; } location /api { api; } }", n.Addr)
		n.WriteConf()
	}
	current := c.Nodes[0]
	old := c.Nodes[1]
	mixed.StartWith(old, mixed.OldBinary)
	current.Start()
	c.AwaitFormed()

	// startProxy returns the URL of a proxy to page that sends the URLs with a text to other.
	startProxy := func(page, other *harness.Node, text string) string {
		proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
			target := page
			if strings.Contains(r.In.RequestURI, text) {
				target = other
			}
			r.SetURL(&url.URL{Scheme: "http", Host: target.Addr})
		}})
		t.Cleanup(proxy.Close)
		t.Cleanup(proxy.CloseClientConnections) // the event stream
		return proxy.URL
	}
	for page, api := range map[*harness.Node]*harness.Node{current: old, old: current} {
		w := open(startProxy(page, api, "/api/"), 1440, 900)
		w.awaitText(".tiles", "2 of 2")
		w.awaitTrue("document.querySelector('#health') && !document.querySelector('.banner')")
		w.checkPage("mixed-cluster-" + page.Name)
	}

	w := open(startProxy(current, old, "dom.js"), 1440, 900) // both versions have this module
	w.awaitText("body", "they may run different versions of weir")
	w.checkPage("mixed-cluster-module")
}
