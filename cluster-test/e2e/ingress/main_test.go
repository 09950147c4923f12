// Package ingress tests the Ingress controller against a real control plane. It is installed with the Helm chart, and so runs with the
// chart's permissions, arguments and user. The cases of routing and annotations run from manifests, on a balancer in the test's process.
package ingress

import (
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestMain(m *testing.M) { harness.Main(m) }

// TestController runs all its subtests in one cluster, because a control plane takes long to start.
func TestController(t *testing.T) {
	testtier.RaceProcesses(t)
	e := startEnvironment(t)
	standalone := e.install("nginx", 2, `{sslPassthrough: true, tcp: {"7000": "app/web:7000", "7001": "app/web:tcp::PROXY"}, udp: {"7000": "app/web:7000"},
		config: {allow-snippet-annotations: true, otlp-collector-host: other.app.svc.cluster.local, otlp-collector-port: 8080}}`)
	run := func(name string, test func(*testing.T, *controller)) {
		t.Run(name, func(t *testing.T) { test(t, standalone) })
	}
	run("Metrics", testMetrics) // first, while a scrape is small
	run("Annotations", testAnnotations)
	run("Services", testServices)
	run("Classes", testClasses)
	run("Certificates", testCertificates)
	run("Ports", testPorts)
	run("Safety", testSafety)
	run("StatusAndEvents", testStatusAndEvents)
	run("Commands", testCommands)
	run("ChangesUnderLoad", testChangesUnderLoad)
	run("ImpairedReplica", testImpairedReplica)
	run("APIServerOutage", testAPIServerOutage)
	standalone.uninstall()
	t.Run("ConfigMap", func(t *testing.T) { testConfigMap(t, e) })
	t.Run("Options", func(t *testing.T) { testOptions(t, e) })
	t.Run("Cluster", func(t *testing.T) { testCluster(t, e) })
}
