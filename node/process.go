package node

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/yield"
)

// maxProcsOnSmallHosts caps worker_processes unless the host has more CPUs. Each processor costs memory, threads and sockets.
const maxProcsOnSmallHosts = 64

// setMaxProcs applies worker_processes. With auto, the default, the GOMAXPROCS variable decides, or else the runtime,
// which tracks the CPU count and the cgroup quota.
func setMaxProcs(n int) {
	n = min(n, max(runtime.NumCPU(), maxProcsOnSmallHosts))
	if n <= 0 {
		// Parse $GOMAXPROCS here because SetDefaultGOMAXPROCS ignores it; like the runtime, ignore an invalid value.
		n, _ = strconv.Atoi(os.Getenv("GOMAXPROCS"))
	}
	if n <= 0 {
		runtime.SetDefaultGOMAXPROCS()
		return
	}
	if n != runtime.GOMAXPROCS(0) {
		runtime.GOMAXPROCS(n)
	}
}

// incrementMaxProcs raises GOMAXPROCS by one until the next setMaxProcs call, so that long-running CPU work does not
// delay network I/O. When all of the Go scheduler's processors are busy, it polls the network only every 10 ms; a spare
// processor keeps polling.
func incrementMaxProcs() { runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 1) }

// preservedEnvVars returns the environment variables that are kept without an env directive: TZ as in nginx, the Go
// runtime's, some of which it rereads, WEIR_CONF for weir's subprocesses, and the address of the Kubernetes API server.
func preservedEnvVars() []string {
	return []string{
		"TZ", "GODEBUG", "GOGC", "GOMAXPROCS", "GOMEMLIMIT", "GOTRACEBACK", "WEIR_CONF",
		"KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT",
	}
}

// buildEnvironment returns the environment that results from the env directives, as "NAME=value". Later directives win.
func buildEnvironment(list []config.Env, lookup func(string) (string, bool)) []string {
	values := map[string]string{}
	order := preservedEnvVars()
	for _, name := range order {
		if v, ok := lookup(name); ok {
			values[name] = v
		}
	}
	for _, e := range list {
		order = append(order, e.Name)
		if e.Set {
			values[e.Name] = e.Value
		} else if v, ok := lookup(e.Name); ok {
			values[e.Name] = v
		}
	}
	var env []string
	for _, name := range order {
		if v, ok := values[name]; ok {
			env = append(env, name+"="+v)
			delete(values, name)
		}
	}
	return env
}

// setEnvironment applies the env directives. It applies TZ explicitly, because the runtime may have read it already.
func setEnvironment(list []config.Env) error {
	env := buildEnvironment(list, os.LookupEnv)
	zone := os.Getenv("TZ")
	os.Clearenv()
	for _, pair := range env {
		name, value, _ := strings.Cut(pair, "=")
		if err := os.Setenv(name, value); err != nil {
			return fmt.Errorf("set environment variable %s: %w", name, err)
		}
	}
	if tz := os.Getenv("TZ"); tz != zone {
		location, err := time.LoadLocation(strings.TrimPrefix(tz, ":"))
		if err != nil {
			return fmt.Errorf("load the time zone of \"env TZ\": %w", err)
		}
		time.Local = location
	}
	return nil
}

// applyProcessSettings applies the process-wide settings at startup.
func (n *Node) applyProcessSettings(cfg *config.Config) error {
	if !n.opts.ManagesProcessSettings {
		return nil
	}
	n.startIdleMemoryReleaser()
	n.applyWorkerProcesses()
	n.applyOpenFileLimit(cfg)
	return setEnvironment(cfg.Env)
}

// startPacer returns what keeps the clients from delaying the heartbeats of a cluster's node, or nil.
func (n *Node) startPacer() (*yield.Pacer, error) {
	if !n.opts.ManagesProcessSettings || n.cfg.Cluster == nil {
		return nil, nil
	}
	pacer, err := yield.NewPacer(n.opts.Host)
	n.onStop("cannot stop the pacer", pacer.Close)
	return pacer, err
}

// applyOpenFileLimit applies worker_rlimit_nofile, which a reload may change. As in nginx, failing to set it is not
// fatal.
func (n *Node) applyOpenFileLimit(cfg *config.Config) {
	if !n.opts.ManagesProcessSettings || cfg.WorkerRlimitNofile == 0 {
		return
	}
	limit, err := n.privsep.SetOpenFileLimit(&cfg.Main)
	if err == nil {
		return
	}
	level := errorlog.Alert
	if limit >= cfg.WorkerRlimitNofile { // raising the limit failed, but it is already at least worker_rlimit_nofile, so only warn
		level = errorlog.Warn
	}
	n.logger.logf(level, "%s; the open file limit is %d", err, limit)
}

// applyWorkerProcesses applies the active worker_processes setting.
func (n *Node) applyWorkerProcesses() {
	if n.opts.ManagesProcessSettings {
		setMaxProcs(n.cfg.WorkerProcesses)
	}
}
