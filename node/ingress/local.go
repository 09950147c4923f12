package ingress

import (
	"cmp"
	"net"
	"path/filepath"
	"strconv"

	"github.com/weir-lb/weir/config"
)

// readinessPath is that of ingress-nginx, so that the health checks of load balancers keep working.
const readinessPath = "/healthz"

// mainContext returns the directives outside the http and stream blocks.
func (o *Options) mainContext() (list directives) {
	at := defaultsPos
	list.add(at, "pid", filepath.Join(o.RunDir, "weir.pid"))
	list.add(at, "error_log", "stderr", o.LogLevel)
	list.add(at, "shutdown_delay", strconv.FormatInt(o.ShutdownDelay.Milliseconds(), 10)+"ms")
	list.add(at, "worker_shutdown_timeout", "240s")
	var provider directives
	if o.APIServer != "" {
		provider.add(at, "address", o.APIServer)
	}
	list.addBlock(at, provider, "discovery", ProviderName)
	if o.isClustered() {
		c := &o.Cluster
		cluster := one(at, "name", "ingress")
		if c.Address != "" {
			cluster.add(at, "listen", net.JoinHostPort(c.Address, "7946"))
		}
		cluster.add(at, "join", c.Join)
		if c.Node != "" {
			cluster.add(at, "node", c.Node)
		}
		expect := c.Expect
		if c.StatefulSet.Name != "" {
			expect = 1 // one replica starts the cluster, after it has heard from all pods
		}
		cluster.add(at, "expect", strconv.Itoa(expect))
		cluster.add(at, "secret", o.ClusterSecretFile())
		cluster.add(at, "data", c.DataDir)
		list.addBlock(at, cluster, "cluster")
	}
	return list
}

// ClusterSecretFile returns the path of the cluster secret. Unless an option names it, the controller writes that file.
func (o *Options) ClusterSecretFile() string {
	return cmp.Or(o.Cluster.SecretFile, filepath.Join(o.RunDir, "cluster.secret"))
}

// statusServers returns the servers of the probes, the metrics and the dashboard. The API is only on the loopback address, which no
// Ingress can reach.
func (o *Options) statusServers(isSynced bool) (list directives) {
	at := defaultsPos
	readiness := one(at, "ready") // also keeps the probes out of the statistics, where a 503 would be a problem
	if !isSynced {
		readiness.add(at, "return", "503", "waiting for the first complete list of objects\n")
	}
	status := listenDirectives(o.StatusPort)
	status.add(at, "access_log", "off")
	status.addBlock(at, readiness, "location", "=", readinessPath)
	status.addBlock(at, one(at, "live"), "location", "=", "/livez")
	status.addBlock(at, one(at, "metrics"), "location", "=", "/metrics")
	list.addBlock(at, status, "server")
	if o.DashboardPort != 0 {
		dashboard := one(at, "listen", "127.0.0.1:"+strconv.Itoa(o.DashboardPort))
		dashboard.add(at, "access_log", "off")
		dashboard.addBlock(at, one(at, "dashboard"), "location", "=", "/")
		dashboard.addBlock(at, one(at, "api"), "location", "/api")
		list.addBlock(at, dashboard, "server")
	}
	return list
}

// LocalConfig returns the text of the node's own configuration file, which it runs until the first translation.
func (o *Options) LocalConfig() []byte {
	at := defaultsPos
	http := one(at, "access_log", "off")
	http.add(at, "client_body_temp_path", filepath.Join(o.RunDir, "body"))
	http.add(at, "proxy_temp_path", filepath.Join(o.RunDir, "proxy"))
	list := o.mainContext()
	list.addBlock(at, append(http, o.statusServers(false)...), "http")
	return config.AppendDirectives([]byte("# Written by \"weir ingress\" at each start.\n"), list, false)
}

// Render returns a configuration file that is equivalent to a translation. It names the files of Secrets, but has no secret.
func (o *Options) Render(t *Translation) []byte {
	main := withoutOverridden(o.mainContext(), t.Config.Blocks)
	return config.AppendDirectives(config.AppendDirectives(nil, main, false), t.Config.Blocks, true)
}
