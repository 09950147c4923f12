package clustertest

import (
	"fmt"
	"testing"

	"github.com/weir-lb/weir/discovery/dnstest"
)

// TestDashboardAddress checks that the dialog of a discovered address changes that address or, on request, its whole
// server directive.
func TestDashboardAddress(t *testing.T) {
	t.Parallel()
	open, ns := openBrowser(t), dnstest.Start(t)
	ns.SetHost("a.example", 60, "127.0.0.11")
	ns.SetHost("b.example", 60, "127.0.0.12")
	ns.On("_web._tcp.service.consul", "SRV", dnstest.Response{Records: []string{
		"_web._tcp.service.consul. 60 IN SRV 1 1 8080 a.example.", "_web._tcp.service.consul. 60 IN SRV 1 1 8080 b.example.",
	}})
	c := newCluster(t, 1)
	n := c.nodes[0]
	n.http = fmt.Sprintf(`resolver %s; upstream app { zone app 64k; server service.consul service=web resolve; }
		server { listen %s; location /api { api write=on; } location = /dashboard.html { dashboard; } }`, ns.Addr, n.addr)
	n.writeConf()
	c.start()
	w := open("http://"+n.addr+"/dashboard.html", 1100, 800)
	states := func(want string) {
		t.Helper()
		w.awaitTrue(fmt.Sprintf("[...document.querySelectorAll('#upstreams td.state')].map((e) => e.innerText.trim().split('\\n')[0]).join() === %q", want))
	}
	states("Up,Up")
	w.click("#upstreams td button", "Edit")
	w.awaitTrue("document.querySelector('dialog [value=down]') && !document.querySelector('dialog [name=weight], dialog [value=remove]')")
	w.eval("document.querySelector('dialog [value=down]').click()")
	w.click("dialog button", "Save")
	states("Down,Up")
	w.awaitText(".outcome", "127.0.0.11:8080 of app: down")

	w.click("#upstreams td button", "Edit")
	w.awaitTrue("document.querySelector('dialog [value=line]')")
	w.eval("document.querySelector('dialog [value=line]').click()")
	w.awaitTrue("document.querySelector('dialog [name=weight]') && !document.querySelector('dialog [name=order]:checked')")
	w.eval("document.querySelector('dialog [value=draining]').click()")
	w.click("dialog button", "Save")
	states("Down,Draining")
}
