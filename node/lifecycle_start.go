package node

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// start starts the node. Each component registers a stop hook, which shutdown runs in reverse order. Nothing is served
// until every step that can fail has succeeded.
func (n *Node) start() error {
	if err := n.setUpProcess(); err != nil {
		return err
	}
	cfg := n.cfg
	var err error
	n.balancer, err = n.opts.NewBalancer(BalancerOptions{
		Logs: n.logs, Log: n.logger.errorLogger(), Version: n.opts.Version, Clustered: cfg.Cluster != nil,
		ReadFile: n.privsep.readFile, Bind: n.privsep.bind, RemoveSocket: n.privsep.removeSocket, Fence: n.privsep.fence,
	})
	if err != nil {
		return err
	}
	n.onStop("stopping the balancer", n.balancer.Close)
	if err := n.inheritSockets(); err != nil {
		return err
	}

	// Every socket listens and every file is open after this.
	generation, err := n.balancer.Prepare(cfg)
	if err != nil {
		return err
	}
	n.pidFile = cfg.PID
	n.opts.BeforePIDFile()
	err = n.startCluster()
	if err == nil {
		err = n.openControl()
	}
	if err != nil {
		generation.Discard()
		return err
	}

	generation.Start()
	n.generation = 1
	n.cluster.applyConfig(cfg)
	if err := n.takeOverClients(); err != nil {
		return err
	}
	if err := n.writePIDFile(); err != nil {
		return err
	}
	n.serveControl()
	n.startupDone = n.cluster.startupSync()
	n.logger.logf(errorlog.Notice, "weir/%s, built with %s, %d CPUs", n.opts.Version, runtime.Version(), runtime.GOMAXPROCS(0))
	if err := n.privsep.commitConfig(); err != nil {
		return err
	}
	n.notifyServing()
	return nil
}

// setUpProcess loads the configuration, opens the log, acquires the exclusive resources and drops privileges.
func (n *Node) setUpProcess() error {
	if err := n.connectToOldProcess(); err != nil { // first, so that the old process learns of any failure
		return err
	}
	cfg, err := n.opts.load()
	if err != nil {
		return err
	}
	n.cfg = cfg

	account, err := n.workerAccount(cfg)
	if err != nil {
		return err
	}
	log, logsToStderr, err := openMainLog(n.logs, cfg)
	if err != nil {
		return err
	}
	if err := n.logger.replace(log, logsToStderr); err != nil {
		return err
	}
	n.logger.logDiagnostics(cfg, false)
	n.recordCrashes(cfg)

	if err := n.applyProcessSettings(cfg); err != nil {
		return err
	}

	// Remove the pid file last: a script that waits for it may start another weir.
	n.onStop("removing the pid file", func() error {
		if n.pidFile == "" {
			return nil
		}
		return errors.Join(n.privsep.removePID(n.pidFile), n.privsep.removePID(oldPIDPath(n.pidFile)))
	})
	if account != nil {
		if err := n.startPrivsep(); err != nil {
			return err
		}
	}

	if err := n.acquireFromOldProcess(); err != nil {
		return err
	}
	if err := n.openProfile(); err != nil {
		return err
	}
	n.onStop("stopping the profile server", n.closeProfile)

	// This is the last step that needs the initial privileges.
	n.resources, err = openResources(cfg, account)
	if err != nil {
		return err
	}
	n.onStop("closing the data folder", n.resources.close)
	if account != nil {
		if cfg, err = n.switchUser(account); err != nil {
			return err
		}
		n.cfg = cfg
	}
	n.checkTempDirs(cfg)
	return nil
}

// startCluster starts the cluster components without waiting for other nodes. When it returns, the balancer has the
// last known state.
func (n *Node) startCluster() error {
	f := clusterSyncOf(n.balancer)
	if f == nil {
		return nil
	}
	var err error
	n.cluster, err = openCluster(n.clusterOptions())
	if err != nil {
		return err
	}
	n.onStop("leaving the other nodes", n.cluster.close)
	plane := n.balancer.(*dataPlane) // checked by clusterSyncOf
	admin := n.newAdminService(plane)
	n.cluster.admin.Store(admin)
	plane.api.SetNode(admin)
	plane.replication.State, plane.replication.Apply = n.cluster.state, n.cluster.applyReplicated
	n.onStop("stopping replication", func() error { plane.replication.Stop(); return nil })
	return nil
}

func (n *Node) clusterOptions() clusterOptions {
	return clusterOptions{
		resources: n.resources, syncer: clusterSyncOf(n.balancer), log: n.logger.errorLogger(), resolver: net.DefaultResolver, check: n.opts.checkStore, initialState: n.inheritedState,
		privsep: n.privsep, syncReplicas: n.replication().Sync,
	}
}

// onStop registers a function for shutdown to call.
func (n *Node) onStop(name string, run func() error) {
	n.stops = append(n.stops, stopHook{name, run})
}

// workerAccount returns the account to switch to, or nil.
func (n *Node) workerAccount(cfg *config.Config) (*account, error) {
	if !n.opts.OwnProcess {
		return nil, nil
	}
	return checkUser(cfg, os.Geteuid(), n.logger)
}

// applyProcessSettings applies the process-wide settings at startup.
func (n *Node) applyProcessSettings(cfg *config.Config) error {
	if !n.opts.OwnProcess {
		return nil
	}
	n.startIdleReleaser()
	n.limitProcessors()
	n.applyLimits(cfg)
	return setEnvironment(cfg.Env)
}

// applyLimits applies the process limits that a reload may change. As in nginx, failing to set one is not fatal.
func (n *Node) applyLimits(cfg *config.Config) {
	if !n.opts.OwnProcess || cfg.WorkerRlimitNofile == 0 {
		return
	}
	limit, err := n.privsep.setFileLimit(fileLimit(&cfg.Main))
	if err == nil {
		return
	}
	level := errorlog.Alert
	if limit >= cfg.WorkerRlimitNofile { // enough for each nginx worker
		level = errorlog.Warn
	}
	n.logger.logf(level, "%s, the limit is %d", err, limit)
}

// limitProcessors applies the active worker_processes setting.
func (n *Node) limitProcessors() {
	if n.opts.OwnProcess {
		setProcessors(n.cfg.WorkerProcesses)
	}
}

// checkTempDirs warns about directories in which temporary files cannot be created, before requests fail on them.
func (n *Node) checkTempDirs(cfg *config.Config) {
	for _, path := range tempPaths(cfg) {
		_ = makePrivateDir(path) // any failure is reported below
		f, err := request.OpenTempFile(path)
		if err != nil {
			n.logger.logf(errorlog.Warn, `no temporary files can be made in "%s" (%s): what does not fit into buffers will be answered with 500`, path, errno.Text(err))
			continue
		}
		_ = f.Close() // the file has no name
	}
}

// writePIDFile writes the pid file, which signals that the node accepts connections and signals.
func (n *Node) writePIDFile() error {
	if n.pidFile == "" {
		return nil
	}
	return n.privsep.writePID(n.pidFile)
}

// startPrivsep starts the privileged process.
func (n *Node) startPrivsep() error {
	client, err := startPrivileged(n.opts.PrivilegedCommand, n.logger.errorLogger())
	if err != nil {
		return fmt.Errorf("starting the keeper: %w", err)
	}
	n.privsep = client
	n.onStop("ending the keeper", client.shutdown)
	if n.oldProc != nil {
		_, _, err = client.call(privsepRequest{Verb: opStartProbation})
	}
	return err
}

// switchUser permanently drops privileges to a and reads the configuration again through the privileged process. From
// then on that process opens what a cannot, such as a renewed key or a port below 1024. Startup thus hits the same
// errors that a reload would.
func (n *Node) switchUser(a *account) (*config.Config, error) {
	if err := n.resources.chownDataDir(a); err != nil {
		return nil, err
	}
	if err := a.dropPrivileges(); err != nil {
		return nil, err
	}
	return n.privsep.loadConfig(&n.opts)
}
