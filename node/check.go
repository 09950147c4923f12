package node

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/node/address"
)

// CheckOptions say what Check writes beside warnings and errors.
type CheckOptions struct {
	Quiet bool      // nothing
	Dump  io.Writer // the text of every file read; may be nil
}

// Check tests a configuration with all files it names, and starts nothing
// (-t, -T). The error has been told on stderr when it returns.
func Check(o Options, c CheckOptions) error {
	if err := o.validate(); err != nil {
		return err
	}
	set := errorlog.NewSet(errorlog.Options{Stderr: o.Stderr, Open: openLogFile})
	j := openJournal(&o, set)
	if !c.Quiet {
		j.echo = errorlog.Notice
	}
	cfg, err := o.load()
	file := o.File
	if err == nil {
		file = cfg.File
		err = o.checkLoaded(cfg, set, j, c.Quiet)
	}
	if err != nil {
		j.failed(&o, err)
		j.say("configuration file %s test failed", file)
		return fmt.Errorf("configuration file %s: %w", file, err)
	}
	if !c.Quiet {
		j.printOverrides(cfg)
		j.say("configuration file %s test is successful", file)
	}
	if c.Dump != nil {
		if err := cfg.DumpFiles(c.Dump); err != nil {
			return fmt.Errorf("dumping the configuration: %w", err)
		}
	}
	return j.close()
}

// checkLoaded tests what only the machine can tell of a configuration.
func (o *Options) checkLoaded(cfg *config.Config, set *errorlog.Set, j *journal, quiet bool) error {
	j.remarks(cfg, !quiet)
	if !quiet {
		j.say("the configuration file %s syntax is ok", cfg.File)
	}
	if _, err := checkUser(cfg, os.Geteuid(), j); err != nil {
		return err
	}
	if cfg.Cluster != nil {
		for _, trouble := range append(address.Check(cfg.Cluster.Addresses), gatewayWarnings(cfg.Cluster)...) {
			j.logf(errorlog.Warn, "%s", trouble)
		}
	}
	if err := checkResources(cfg); err != nil {
		return err
	}
	return o.openAll(cfg, set, j)
}

// openAll opens everything that cfg names, and closes it again.
func (o *Options) openAll(cfg *config.Config, set *errorlog.Set, j *journal) error {
	log, _, err := openMainLog(set, cfg)
	if err != nil {
		return err
	}
	b, err := o.NewBalancer(BalancerOptions{Logs: set, Log: j.logger(), Version: o.Version})
	if err != nil {
		return errors.Join(err, log.Close())
	}
	return errors.Join(b.Check(cfg), b.Close(), log.Close())
}
