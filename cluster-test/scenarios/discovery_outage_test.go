package scenarios

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/discovery/dnstest"
)

// runDiscoveryFailures checks that every node reports failing lookups in time, and only while they fail. Only two of the
// three nodes look up each name.
func runDiscoveryFailures(t *testing.T) (measured string) {
	ns := dnstest.Start(t)
	c := harness.NewCluster(t, 3)
	endpoints := harness.StartEndpoints(t, 1)
	consul, consulConf := harness.StartFakeRegistry(t, "consul")
	kubernetes, kubernetesConf := harness.StartFakeRegistry(t, "kubernetes")
	repair := func() {
		ns.On("app.example", "A", harness.ARecords("app.example", "127.0.0.1"))
		consul.SetEndpoints(endpoints...)
		consul.SetCustomResponseHandler(nil)
		kubernetes.SetEndpoints(endpoints...)
		kubernetes.SetCustomResponseHandler(nil)
	}
	repair()
	for _, n := range c.Nodes {
		n.MainConf = consulConf + kubernetesConf
		n.HTTP = strings.Replace(harness.DiscoveryConf(ns, "server app.example:1 resolve;"), "LISTEN", n.Addr, 1) +
			"upstream consul { zone consul 64k; server web discovery=consul; } upstream k8s { zone k8s 64k; server web discovery=kubernetes; }"
		n.WriteConf()
	}
	c.Start()
	summary := newSummaryCheck(c)
	summary.watchUntilCleanup(c.CurrentPIDs)
	summary.checkClears()
	for _, step := range []struct {
		dns        dnstest.Response
		registries func()
		faults     []string
		status     []string // texts in the output of "weir status"
	}{
		{
			dnstest.Response{Rcode: dnstest.ServerFailure},
			func() {
				consul.SetCustomResponseHandler(harness.RespondUnavailable)
				kubernetes.SetCustomResponseHandler(harness.RespondUnavailable)
			},
			[]string{"discovery/app", "discovery/consul", "discovery/k8s"},
			[]string{"app: DNS lookup of app.example", "Server failure", "503", "servers up: 3 of 3"},
		}, {
			dnstest.Response{Rcode: dnstest.NameError},
			func() { consul.SetEndpoints(); kubernetes.SetEndpoints() },
			[]string{"unresolved/app", "upstream_down/app", "unresolved/consul", "unresolved/k8s"},
			[]string{"app: app.example:1 is not resolved", "consul: web has no servers", "app: no server is up"},
		}, {
			dnstest.Response{Silent: true},
			func() {},
			[]string{"discovery/app"},
			[]string{"timed out", "servers up: 3 of 3"},
		},
	} {
		summary.expect(step.faults...)
		ns.On("app.example", "A", step.dns)
		step.registries()
		summary.awaitDetection()
		for _, n := range c.Nodes {
			c.Await("the status of "+n.Name, func() error {
				text, code := n.Status()
				return harness.ContainsAll(fmt.Sprint(text, "exit ", code), append(step.status, "exit 6")...)
			})
		}
		repair()
		summary.checkClears()
	}
	return summary.result()
}
