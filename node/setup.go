package node

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/errno"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/request"
)

// start brings the node up, one straight line with settle: whatever is started is
// followed by its stop, and unwind runs the stops backwards. Nothing is served
// before all that can fail has been done.
func (n *Node) start() error {
	if err := n.settle(); err != nil {
		return err
	}
	cfg := n.cfg
	var err error
	n.balancer, err = n.opts.NewBalancer(BalancerOptions{
		Logs: n.logs, Log: n.journal.logger(), Version: n.opts.Version, Clustered: cfg.Cluster != nil,
		ReadFile: n.keeper.readFile, Bind: n.keeper.bind, RemoveSocket: n.keeper.removeSocket, Fence: n.keeper.fence,
	})
	if err != nil {
		return err
	}
	n.onStop("stopping the balancer", n.balancer.Close)
	if err := n.inherit(); err != nil {
		return err
	}

	// Every socket listens and every file is open after this.
	generation, err := n.balancer.Prepare(cfg)
	if err != nil {
		return err
	}
	n.pidFile = cfg.PID
	n.opts.Announcing()
	err = n.enterCluster()
	if err == nil {
		err = n.openControl()
	}
	if err != nil {
		generation.Discard()
		return err
	}

	generation.Start()
	n.generation = 1
	n.cluster.configure(cfg)
	if err := n.succeed(); err != nil {
		return err
	}
	if err := n.announcePID(); err != nil {
		return err
	}
	n.serveControl()
	n.arrived = n.cluster.arrive()
	n.journal.logf(errorlog.Notice, "weir/%s, built with %s, %d CPUs", n.opts.Version, runtime.Version(), runtime.GOMAXPROCS(0))
	if err := n.keeper.keep(); err != nil {
		return err
	}
	n.serving()
	return nil
}

// settle makes the process what the configuration says: its log, its user, and
// what only one process can have.
func (n *Node) settle() error {
	if err := n.greet(); err != nil { // who hears what may fail from here on
		return err
	}
	cfg, err := n.opts.load()
	if err != nil {
		return err
	}
	n.cfg = cfg

	account, err := n.ownAccount(cfg)
	if err != nil {
		return err
	}
	log, echoes, err := openMainLog(n.logs, cfg)
	if err != nil {
		return err
	}
	if err := n.journal.replace(log, echoes); err != nil {
		return err
	}
	n.journal.remarks(cfg, false)
	n.recordCrashes(cfg)

	if err := n.ownProcess(cfg); err != nil {
		return err
	}

	// The pid file goes last: who waits for that may start another weir.
	n.onStop("removing the pid file", func() error {
		if n.pidFile == "" {
			return nil
		}
		return errors.Join(n.keeper.removePID(n.pidFile), n.keeper.removePID(oldPID(n.pidFile)))
	})
	if account != nil {
		if err := n.startKeeper(); err != nil {
			return err
		}
	}

	if err := n.relieve(); err != nil {
		return err
	}
	if err := n.openProfile(); err != nil {
		return err
	}
	n.onStop("stopping the profile server", n.closeProfile)

	// What agreement stands on takes the rights of the start; nothing after it does.
	n.resources, err = openResources(cfg, account)
	if err != nil {
		return err
	}
	n.onStop("closing the data folder", n.resources.close)
	if account != nil {
		if cfg, err = n.assumeAccount(account); err != nil {
			return err
		}
		n.cfg = cfg
	}
	n.tryTemporary(cfg)
	return nil
}

// enterCluster starts what the node shares with others, and waits for none of
// them. It has been told the balancer what was agreed on last when it returns.
func (n *Node) enterCluster() error {
	f := feedOf(n.balancer)
	if f == nil {
		return nil
	}
	var err error
	n.cluster, err = openCluster(n.clusterOptions())
	if err != nil {
		return err
	}
	n.onStop("leaving the other nodes", n.cluster.close)
	plane := n.balancer.(*dataPlane) // which feedOf has found
	hand := n.operator(plane)
	n.cluster.operator.Store(hand)
	plane.api.SetNode(hand)
	plane.replication.State, plane.replication.Apply = n.cluster.state, n.cluster.applyReplicated
	n.onStop("stopping replication", func() error { plane.replication.Stop(); return nil })
	return nil
}

func (n *Node) clusterOptions() clusterOptions {
	return clusterOptions{
		resources: n.resources, feed: feedOf(n.balancer), log: n.journal.logger(), names: net.DefaultResolver, check: n.opts.checkStore, image: n.image,
		keeper: n.keeper, syncReplicas: n.replication().Sync,
	}
}

// onStop has unwind call run.
func (n *Node) onStop(name string, run func() error) {
	n.stops = append(n.stops, stop{name, run})
}

// ownAccount gives the account to turn into, nil for none.
func (n *Node) ownAccount(cfg *config.Config) (*account, error) {
	if !n.opts.OwnProcess {
		return nil, nil
	}
	return checkUser(cfg, os.Geteuid(), n.journal)
}

// ownProcess applies what a configuration says of the process as a whole and
// only counts at its start.
func (n *Node) ownProcess(cfg *config.Config) error {
	if !n.opts.OwnProcess {
		return nil
	}
	n.watchMemory()
	n.limitProcessors()
	n.applyLimits(cfg)
	return setEnvironment(cfg.Env)
}

// applyLimits applies what a reload may change of the process. As in nginx, a
// limit that the system refuses does not stop anything.
func (n *Node) applyLimits(cfg *config.Config) {
	if !n.opts.OwnProcess || cfg.WorkerRlimitNofile == 0 {
		return
	}
	limit, err := n.keeper.limitFiles(fileLimit(&cfg.Main))
	if err == nil {
		return
	}
	level := errorlog.Alert
	if limit >= cfg.WorkerRlimitNofile { // nginx would have got it, in several processes
		level = errorlog.Warn
	}
	n.journal.logf(level, "%s, the limit is %d", err, limit)
}

// limitProcessors has the process use as many processors as the configuration in force says.
func (n *Node) limitProcessors() {
	if n.opts.OwnProcess {
		setProcessors(n.cfg.WorkerProcesses)
	}
}

// tryTemporary tells of folders in which no temporary files can be made: requests
// would find out one by one.
func (n *Node) tryTemporary(cfg *config.Config) {
	for _, path := range tempPaths(cfg) {
		_ = makePrivate(path) // what fails is told below
		f, err := request.OpenTemporary(path)
		if err != nil {
			n.journal.logf(errorlog.Warn, `no temporary files can be made in "%s" (%s): what does not fit into buffers will be answered with 500`, path, errno.Text(err))
			continue
		}
		_ = f.Close() // it had no name
	}
}

// announcePID writes the pid file; whoever sees it may connect, and send signals.
func (n *Node) announcePID() error {
	if n.pidFile == "" {
		return nil
	}
	return n.keeper.writePID(n.pidFile)
}

// startKeeper starts the process that keeps the rights of the start.
func (n *Node) startKeeper() error {
	keeper, err := startKeeper(n.opts.Keeper, n.journal.logger())
	if err != nil {
		return fmt.Errorf("starting the keeper: %w", err)
	}
	n.keeper = keeper
	n.onStop("ending the keeper", keeper.finish)
	if n.elder != nil {
		_, _, err = keeper.ask(keeperRequest{Verb: verbTrial})
	}
	return err
}

// assumeAccount turns the process into a, for good, and reads the configuration
// by the keeper, which from then on opens what a may not, such as a renewed key or
// a port below 1024: a start finds out what a reload would.
func (n *Node) assumeAccount(a *account) (*config.Config, error) {
	if err := n.resources.own(a); err != nil {
		return nil, err
	}
	if err := a.become(); err != nil {
		return nil, err
	}
	return n.keeper.load(&n.opts)
}
