package node

import (
	"context"
	"errors"
	"os"
	"runtime"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/pidfile"
	"github.com/weir-lb/weir/node/privsep"
)

// start starts the node. Each component registers a stop hook, which shutdown runs in reverse order. Nothing is served
// until every step that can fail has succeeded.
func (n *Node) start() error {
	if err := n.setUpProcess(); err != nil {
		return err
	}
	cfg := n.cfg
	n.unapplied.setStartupConfig(cfg)
	var err error
	n.balancer, err = n.opts.NewBalancer(BalancerOptions{
		Logs: n.logSet, Log: n.logger.errorLogger(), Tasks: n.tasks, Version: n.opts.Version, Clustered: cfg.Cluster != nil,
		ReadFile: n.privsep.ReadFile, FileVersion: n.privsep.FileVersion, Bind: n.privsep.Bind, RemoveSocket: n.privsep.RemoveSocket, BlockNewConns: n.privsep.BlockNewConns,
	})
	if err != nil {
		return err
	}
	n.onStop("cannot stop the balancer", n.balancer.Close)
	if err := n.inheritSockets(); err != nil {
		return err
	}

	// Prepare opens every listening socket and every file.
	generation, err := n.prepareInitialConfig()
	if err != nil {
		return err
	}
	n.pidFile = cfg.PID
	n.opts.BeforeWritingPIDFile()
	if n.cluster == nil {
		err = n.startCluster()
	}
	if err == nil {
		err = n.openControl()
	}
	if err != nil {
		generation.Discard()
		return err
	}

	generation.Start()
	n.configGeneration = 1
	n.passConfigToCluster(n.cfg)
	n.startPurgeService()
	if err := n.takeOverClients(); err != nil {
		return err
	}
	if n.pidFile != "" { // write the pid file only now: it announces that the node accepts connections and signals
		if err := n.privsep.WritePID(n.pidFile); err != nil {
			return err
		}
	}
	n.startHistoryRecorder()
	n.runRollouts()
	n.serveControl()
	n.startupDone = n.syncer.StartupSync()
	n.logger.logf(errorlog.Notice, "weir/%s, built with %s, %d CPUs", n.opts.Version, runtime.Version(), runtime.GOMAXPROCS(0))
	if err := n.privsep.MarkConfigActive(); err != nil {
		return err
	}
	n.notifyOldProcessServing()
	return nil
}

// setUpProcess loads the configuration, opens the log, acquires the resources that only one process can hold, such as
// the data directory, and drops privileges.
func (n *Node) setUpProcess() error {
	if err := n.connectToOldProcess(); err != nil { // in an upgrade, connect first, so that the old process learns of any startup failure
		return err
	}
	cfg, err := n.opts.loadConfig()
	if err != nil {
		return err
	}
	n.cfg = cfg

	var account *privsep.WorkerAccount // the user to switch to, or nil
	if n.opts.ManagesProcessSettings {
		if account, err = privsep.CheckWorkerUser(cfg, os.Geteuid(), n.logger.errorLogger()); err != nil {
			return err
		}
	}
	log, logsToStderr, err := openMainLog(n.logSet, cfg)
	if err != nil {
		return err
	}
	if err := n.logger.replaceLog(log, logsToStderr); err != nil {
		return err
	}
	n.logger.logDiagnostics(cfg)
	n.setCrashOutput(cfg)

	if err := n.applyProcessSettings(cfg); err != nil {
		return err
	}

	// Remove the pid file last: a script that waits for it may start another weir.
	n.onStop("cannot remove the pid file", func() error {
		if n.pidFile == "" {
			return nil
		}
		return errors.Join(n.privsep.RemovePID(n.pidFile), n.privsep.RemovePID(pidfile.OldProcessPath(n.pidFile)))
	})
	if account != nil {
		if err := n.startPrivsep(); err != nil {
			return err
		}
	}

	if err := n.awaitOldProcessResources(); err != nil {
		return err
	}
	if err := n.startPprof(); err != nil {
		return err
	}
	n.onStop("cannot stop the pprof server", n.stopPprof)

	// Opening the data directory and the cluster port is the last step that needs the initial privileges.
	n.clusterResources, err = cluster.OpenStartupResources(cfg, account.FileOwner(), account.RetryAsUser)
	if err != nil {
		return err
	}
	n.onStop("cannot close the data directory", n.clusterResources.Close)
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
	plane, ok := n.balancer.(*dataPlane)
	if !ok {
		return nil
	}
	log := n.logger.errorLogger()
	n.syncer = plane.syncer
	n.cluster = cluster.New(cluster.Options{
		StartupResources: n.clusterResources, Observer: n.syncer, Log: log, InitialState: n.oldProcessRaftState, WaitForOldProcessesToApply: plane.replication.WaitForReplicas,
		Tasks:                 n.tasks,
		RaftStoreCheckCommand: n.opts.RaftStoreCheckCommand, BindDNSSocket: n.privsep.Bind, VIPHolder: n.privsep.VIPHolder, DrainIPs: plane.DrainIPs,
	})
	n.syncer.Attach(n.cluster)
	n.setUpACME(plane)
	n.cachePurgeService = n.newPurgeService(plane)
	installer := certs.NewInstaller(n.cluster.Store(), plane.ManagedCertificates(), log)
	n.cluster.AddBeforeServingHook(installer.Sync)
	n.admin = admin.New(admin.Options{
		CertInstaller: installer,
		Cluster:       n.cluster, Syncer: n.syncer, Balancer: plane.Balancer, Process: n, Log: log, Tasks: n.tasks,
		Version: n.opts.Version, Started: plane.startTime, ServeLocalAPIGet: plane.api.Get,
		PurgeCache: plane.replication.ApplyPurge, PurgeService: n.cachePurgeService,
	})
	n.admin.AddProblemSource(n.unapplied.problems)
	n.newRolloutService()
	n.loadOldProcessStatsHistory()
	if err := n.cluster.Open(); err != nil {
		return err
	}
	n.onStop("cannot stop Raft and gossip", n.cluster.Close)
	n.startCanaryReleases()
	n.onStop("cannot stop installing certificates", installer.Start(n.tasks))
	plane.api.SetAdmin(n.admin)
	plane.replication.State, plane.replication.ApplyState = n.cluster.State, n.cluster.ApplyStateFromPrimary
	n.onStop("cannot stop replication to old processes", func() error { plane.replication.Stop(); return nil })
	return nil
}

// startHistoryRecorder starts recording statistics and events, and starts outlier detection.
func (n *Node) startHistoryRecorder() {
	if n.admin == nil {
		return
	}
	what := "started version "
	if n.oldProc != nil {
		what = "upgraded to version "
	}
	n.admin.RecordLifecycleEvent(what+n.opts.Version, nil)
	n.runUntilShutdown("outlier detection", n.admin.OutlierDetector().Run)
	n.runUntilShutdown("health monitor", func(ctx context.Context) { n.admin.RunMonitor(ctx.Done()) })
}

// passConfigToCluster passes a newly activated configuration to the cluster.
func (n *Node) passConfigToCluster(cfg *config.Config) {
	if n.syncer != nil {
		n.syncer.ApplyConfig(cfg)
		n.admin.LogOverrides(cfg)
		n.admin.OutlierDetector().ConfigChanged()
	}
	n.reportActivationToRollouts(cfg)
}

// checkTempDirs warns about directories in which temporary files cannot be created, before requests fail on them.
func (n *Node) checkTempDirs(cfg *config.Config) {
	for _, path := range privsep.TempPaths(cfg) {
		_ = privsep.MakePrivateDir(path) // the error is ignored: OpenTempFile below then fails and logs a warning
		f, err := request.OpenTempFile(path)
		if err != nil {
			n.logger.logf(errorlog.Warn, `cannot create temporary files in "%s" (%s); requests whose bodies exceed the buffers will fail with 500`, path, errno.Text(err))
			continue
		}
		_ = f.Close() // the test file is empty and already unlinked, so a Close error does not matter
	}
}
