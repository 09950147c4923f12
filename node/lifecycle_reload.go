package node

import (
	"errors"
	"reflect"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
)

// pendingConfig is a configuration prepared by a reload, or the error that prevented it.
type pendingConfig struct {
	cfg          *config.Config
	log          *errorlog.Logger
	logsToStderr bool
	generation   Generation
	err          error
}

// startReload loads and prepares the configuration in the background.
func (n *Node) startReload() chan *pendingConfig {
	n.logger.logf(errorlog.Notice, "reconfiguring")
	if n.opts.OwnProcess {
		addProcessor()
	}
	built := make(chan *pendingConfig, 1)
	go func() {
		c := &pendingConfig{}
		c.err = c.prepare(n)
		built <- c
	}()
	return built
}

// prepare runs every step that can fail. It leaves nothing open on error.
func (c *pendingConfig) prepare(n *Node) (err error) {
	if c.cfg, err = n.loadConfig(); err != nil {
		return err
	}
	n.checkTempDirs(c.cfg)
	if c.log, c.logsToStderr, err = openMainLog(n.logs, c.cfg); err != nil {
		return err
	}
	if c.generation, err = n.balancer.Prepare(c.cfg); err != nil {
		return errors.Join(err, c.log.Close())
	}
	return nil
}

// discard releases c's resources.
func (c *pendingConfig) discard(j *nodeLogger) {
	c.generation.Discard()
	if err := c.log.Close(); err != nil {
		j.logf(errorlog.Alert, "closing the error log of a discarded configuration: %s", err)
	}
}

// applyReload activates c, or logs why the old configuration stays active. During shutdown it discards c.
func (n *Node) applyReload(c *pendingConfig, shuttingDown bool) error {
	defer n.limitProcessors()
	err := c.err
	if err == nil && shuttingDown {
		c.discard(n.logger)
		return errShuttingDown
	}
	if err == nil {
		if err = n.movePID(c.cfg); err != nil {
			c.discard(n.logger)
		}
	}
	if err != nil {
		n.logger.logLoadError(&n.opts, err)
		n.logger.logf(errorlog.Notice, "the configuration of before stays in force")
		return err
	}
	prev := n.cfg
	n.cfg = c.cfg
	if err := n.logger.replace(c.log, c.logsToStderr); err != nil {
		n.logger.logf(errorlog.Alert, "closing the former error log: %s", err)
	}
	n.logger.logDiagnostics(c.cfg, false)
	n.warnRestartRequired(prev, c.cfg)
	n.applyLimits(c.cfg)
	n.recordCrashes(c.cfg)
	n.advanceGeneration(c.generation.Start())
	n.cluster.applyConfig(c.cfg)
	if err := n.privsep.commitConfig(); err != nil {
		n.logger.logf(errorlog.Alert, "%s", err)
	}
	return nil
}

// loadConfig reads the configuration, through the privileged process if there is one.
func (n *Node) loadConfig() (*config.Config, error) {
	if n.privsep != nil {
		return n.privsep.loadConfig(&n.opts)
	}
	return n.opts.load()
}

// movePID moves the pid file if the pid directive has changed.
func (n *Node) movePID(cfg *config.Config) error {
	prev, next := n.pidFile, cfg.PID
	if prev == next {
		return nil
	}
	if next != "" {
		if err := n.privsep.writePID(next); err != nil {
			return err
		}
	}
	n.pidFile = next
	n.moveControlSocket()
	if err := n.privsep.removePID(prev); err != nil {
		n.logger.logf(errorlog.Alert, "%s", err)
	}
	return nil
}

// warnRestartRequired warns about changes that take effect only at startup.
func (n *Node) warnRestartRequired(prev, next *config.Config) {
	if prev.Data != next.Data || !reflect.DeepEqual(clusterWithoutPositions(prev), clusterWithoutPositions(next)) {
		n.logger.logf(errorlog.Warn, `a changed "data" or "cluster" takes effect at the next start, not by a reload`)
	}
	if !n.opts.OwnProcess {
		return
	}
	if prev.User != next.User || prev.Group != next.Group {
		n.logger.logf(errorlog.Warn, `a changed "user" takes effect at the next start, not by a reload`)
	}
	if next.Transparent && n.privsep != nil && !hasNetRaw() {
		n.logger.logf(errorlog.Warn, `connections with "transparent" will fail until a restart or "weir upgrade": this process has dropped CAP_NET_RAW`)
	}
	if !slices.Equal(prev.Env, next.Env) {
		n.logger.logf(errorlog.Warn, `a changed "env" takes effect at the next start, not by a reload`)
	}
	if prev.Daemon != next.Daemon {
		n.logger.logf(errorlog.Warn, `a changed "daemon" takes effect at the next start, not by a reload`)
	}
}

// clusterWithoutPositions returns the cluster block with its file positions cleared.
func clusterWithoutPositions(cfg *config.Config) config.Cluster {
	if cfg.Cluster == nil {
		return config.Cluster{}
	}
	lines := *cfg.Cluster
	lines.Pos = config.Pos{}
	lines.Addresses = slices.Clone(lines.Addresses)
	for i := range lines.Addresses {
		lines.Addresses[i].Pos = config.Pos{}
	}
	if lines.DNS != nil {
		dns := *lines.DNS
		dns.Pos, lines.DNS = config.Pos{}, &dns
	}
	return lines
}

// advanceGeneration logs the new generation, and later the exit of the previous one.
func (n *Node) advanceGeneration(retired <-chan struct{}) {
	old := n.generation
	n.generation++
	n.logger.logf(errorlog.Notice, "generation %d serves", n.generation)
	if retired == nil {
		return
	}
	n.background.Go(func() {
		select {
		case <-retired:
			n.logger.logf(errorlog.Notice, "generation %d exited with code 0", old)
		case <-n.closed:
		}
	})
}
