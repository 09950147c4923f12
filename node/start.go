package node

import (
	"errors"
	"runtime"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/failover/bgp"
	"github.com/weir-lb/weir/node/failover/vip"
	"github.com/weir-lb/weir/node/feature/audit"
	"github.com/weir-lb/weir/node/internal/buildinfo"
	"github.com/weir-lb/weir/node/process/pidfile"
	"github.com/weir-lb/weir/node/process/privsep"
)

// start starts the node. Each component registers a stop hook, which shutdown runs in reverse order. Nothing is served
// until every step that can fail has succeeded.
func (n *Node) start() error {
	if err := n.setUpProcess(); err != nil {
		return err
	}
	cfg := n.cfg
	n.unapplied.setStartupConfig(cfg)
	if err := n.startBalancer(); err != nil {
		return err
	}
	if err := n.setUpRouting(); err != nil {
		return err
	}
	if cfg.Cluster != nil {
		n.crashGuard.Open(n.clusterResources.DataDir)
	}
	// Prepare opens every listening socket and every file.
	generation, err := n.prepareInitialConfig()
	if err != nil {
		return err
	}
	n.logger.warnOfAccessProblems(n.account, n.cfg)
	n.pidFile = cfg.PID
	n.opts.BeforeWritingPIDFile()
	if n.cluster == nil {
		err = n.startCluster()
	}
	if err == nil {
		err = n.openControl()
	}
	if err == nil {
		err = n.openAPIPort()
	}
	if err != nil {
		generation.Discard()
		return err
	}

	generation.Start()
	n.configGeneration = 1
	n.passConfigToCluster(n.cfg)
	n.crashGuard.EndLoad()
	if err := n.takeOverClients(); err != nil {
		return err
	}
	n.speaker.BeginAnnouncing()
	if n.pidFile != "" { // write the pid file only now: it announces that the node accepts connections and signals
		if err := n.privsep.WritePID(n.pidFile); err != nil {
			return err
		}
	}
	if n.oldProc != nil {
		n.recordLifecycleEvent("upgraded to version "+n.opts.Version+", build "+buildinfo.ID(), nil)
	} else {
		n.recordLifecycleEvent("started version "+n.opts.Version, nil)
	}
	n.startTrafficMeter()
	n.startControllers()
	n.serveControl()
	n.serveAPIPort()
	n.startupDone = n.syncer.StartupSync()
	n.logger.logf(errorlog.Notice, "weir/%s, built with %s, %d CPUs", n.opts.Version, runtime.Version(), runtime.GOMAXPROCS(0))
	if err := n.privsep.MarkConfigActive(); err != nil {
		return err
	}
	n.notifyOldProcessServing()
	return nil
}

// startBalancer creates the balancer, which has no configuration yet.
func (n *Node) startBalancer() error {
	pacer, err := n.startPacer()
	if err != nil {
		return err
	}
	n.balancer, err = n.opts.NewBalancer(BalancerOptions{
		Logs:          n.logSet,
		Log:           n.logger.errorLogger(),
		Tasks:         n.tasks,
		Host:          n.opts.Host,
		Version:       n.opts.Version,
		Clustered:     n.cfg.Cluster != nil,
		Pacer:         pacer,
		ReadFile:      n.privsep.ReadFile,
		FileVersion:   n.privsep.FileVersion,
		Bind:          n.privsep.Bind,
		RemoveSocket:  n.privsep.RemoveSocket,
		BlockNewConns: n.privsep.BlockNewConns,
	})
	if err != nil {
		return err
	}
	n.onStop("cannot stop the balancer", n.balancer.Close)
	return n.inheritSockets()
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

	n.viewerGroup, err = findViewerGroup(cfg)
	if err != nil {
		return err
	}
	log, logsToStderr, err := openMainLog(n.logSet, cfg)
	if err != nil {
		return err
	}
	if err := n.logger.replaceLog(log, logsToStderr); err != nil {
		return err
	}
	n.logger.logDiagnostics(cfg)
	if err := n.chooseWorkerUser(cfg); err != nil {
		return err
	}
	if err := audit.CheckOutputs(cfg, nil); err != nil {
		return err
	}
	if err := bgp.CheckPasswords(cfg.BGP); err != nil {
		return cfg.RedactError(err)
	}
	if err := checkPrograms(cfg, n.opts.Host, nil); err != nil { // serving matters more than a check or a notification
		n.logger.logf(errorlog.Warn, "%v", err)
	}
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
	if n.account != nil {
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
	if err := n.openClusterResources(); err != nil {
		return err
	}
	n.openRuntimeDir()
	n.statKeyFiles()
	if n.account != nil {
		cfg, err = n.switchUser()
		if err != nil {
			return err
		}
		n.cfg = cfg
	}
	n.checkTempDirs(cfg)
	return nil
}

func (n *Node) openClusterResources() (err error) {
	if err := n.prepareIngressReplica(); err != nil {
		return err
	}
	n.clusterResources, err = cluster.OpenStartupResources(n.opts.Host, n.cfg, n.account.FileOwner(), n.account.RetryAsUser, vip.LeasedAddrs)
	if err != nil {
		return err
	}
	n.onStop("cannot close the data directory", n.clusterResources.Close)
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
	n.pools = plane.pools
	var initialState *state.State
	if n.clusterResources.DataDir == "" { // a Raft log must not skip ahead, so package savedchanges commits the changes to it
		initialState = n.oldProcessRaftState
	}
	n.cluster = cluster.New(cluster.Options{
		Version:                    n.opts.Version,
		StartupResources:           n.clusterResources,
		Observer:                   n.syncer,
		Log:                        log,
		InitialState:               initialState,
		WaitForOldProcessesToApply: plane.replication.WaitForReplicas,
		Tasks:                      n.tasks,
		RaftStoreCheckCommand:      n.opts.RaftStoreCheckCommand,
		Locality:                   plane.locality,
	})
	n.cluster.SetSharedConfigBlock(n.cfg.Shared)
	n.syncer.Attach(n.cluster)
	n.pools.Attach(n.cluster, n.syncer)
	env := n.newEnv(plane)
	n.setUpFailover(env, plane)
	if n.cluster.Config() == nil && n.oldProc == nil { // the ports open with the first configuration
		n.failover.ReportPortsListen()
	}
	if err := n.setUpFeatures(env, plane); err != nil {
		return err
	}
	n.loadFeatureStates()
	n.loadOldProcessLookupResults()
	if err := n.cluster.Open(); err != nil {
		return err
	}
	n.onStop("cannot remove the rules that pass on packets", n.failover.Steering().Close)
	closeCluster := n.cluster.Close
	n.onStop("cannot stop Raft and gossip", func() error { return closeCluster() })
	n.onStop("cannot hand back the virtual IPs", n.leaveVIPsToOldProcess)
	n.onStop("cannot stop passing on packets", n.withdrawSteering)
	for _, feature := range admin.FeaturesOf[admin.StateListener](n.admin.Env) {
		feature.StateLoaded()
	}
	plane.api.SetAdmin(n.admin)
	plane.replication.State = n.cluster.State
	plane.replication.ApplyState = n.cluster.ApplyStateFromPrimary
	n.onStop("cannot stop replication to old processes", func() error {
		if len(plane.replication.ReplicaPIDs()) > 0 { // they may outlive this process
			closeCluster = n.cluster.CloseWhileServing
		}
		plane.replication.Stop()
		return nil
	})
	return nil
}

// passConfigToCluster passes a newly activated configuration to the cluster.
func (n *Node) passConfigToCluster(cfg *config.Config) {
	if n.syncer != nil {
		n.syncer.ApplyConfig(cfg)
		n.failover.StartProbing()
		n.pools.ApplyConfig(cfg)
		n.cluster.SetSharedConfigBlock(cfg.Shared)
		for _, feature := range admin.FeaturesOf[admin.ConfigListener](n.admin.Env) {
			feature.ConfigChanged(cfg)
		}
	}
	n.reportActivationToRollouts(cfg)
}

// checkTempDirs warns about directories in which temporary files cannot be created, before requests fail on them.
func (n *Node) checkTempDirs(cfg *config.Config) {
	for _, path := range privsep.TempPaths(cfg) {
		_ = privsep.MakePrivateDir(path) // the error is ignored: OpenTempFile below then fails and logs a warning
		f, err := request.OpenTempFile(path)
		if err != nil {
			n.logger.logf(errorlog.Warn, `cannot create temporary files in "%s" (%s); `+
				`requests whose bodies exceed the buffers will fail with 500`, path, errno.Text(err))
			continue
		}
		_ = f.Close() // the test file is empty and already unlinked, so a Close error does not matter
	}
}
