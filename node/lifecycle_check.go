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

// CheckOptions controls what Check prints besides warnings and errors.
type CheckOptions struct {
	Quiet bool      // print nothing else
	Dump  io.Writer // receives the text of every file read; may be nil
}

// Check tests a configuration and the files it names without starting a node (-t, -T). It prints any error to stderr
// before returning it.
func Check(o Options, c CheckOptions) error {
	if err := o.validate(); err != nil {
		return err
	}
	set := errorlog.NewSet(errorlog.Options{Stderr: o.Stderr, Open: openLogFile})
	j := openNodeLogger(&o, set)
	if !c.Quiet {
		j.echoLevel = errorlog.Notice
	}
	cfg, err := o.load()
	file := o.File
	if err == nil {
		file = cfg.File
		err = o.checkLoaded(cfg, set, j, c.Quiet)
	}
	if err != nil {
		j.logLoadError(&o, err)
		j.printf("configuration file %s test failed", file)
		return fmt.Errorf("configuration file %s: %w", file, err)
	}
	if !c.Quiet {
		j.printOverrides(cfg)
		j.printf("configuration file %s test is successful", file)
	}
	if c.Dump != nil {
		if err := cfg.DumpFiles(c.Dump); err != nil {
			return fmt.Errorf("dumping the configuration: %w", err)
		}
	}
	return j.close()
}

// checkLoaded runs the checks that depend on the host.
func (o *Options) checkLoaded(cfg *config.Config, set *errorlog.Set, j *nodeLogger, quiet bool) error {
	j.logDiagnostics(cfg, !quiet)
	if !quiet {
		j.printf("the configuration file %s syntax is ok", cfg.File)
	}
	if _, err := checkUser(cfg, os.Geteuid(), j); err != nil {
		return err
	}
	if cfg.Cluster != nil {
		for _, problem := range append(address.Check(cfg.Cluster.Addresses), gatewayWarnings(cfg.Cluster)...) {
			j.logf(errorlog.Warn, "%s", problem)
		}
	}
	if err := checkResources(cfg); err != nil {
		return err
	}
	return o.openAll(cfg, set, j)
}

// openAll opens everything that cfg names, and closes it again.
func (o *Options) openAll(cfg *config.Config, set *errorlog.Set, j *nodeLogger) error {
	log, _, err := openMainLog(set, cfg)
	if err != nil {
		return err
	}
	b, err := o.NewBalancer(BalancerOptions{Logs: set, Log: j.errorLogger(), Version: o.Version})
	if err != nil {
		return errors.Join(err, log.Close())
	}
	return errors.Join(b.Check(cfg), b.Close(), log.Close())
}
