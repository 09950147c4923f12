package node

import (
	"fmt"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/privsep"
	"github.com/weir-lb/weir/node/upgrade"
)

// startPrivsep starts the privileged process, a helper that keeps the initial privileges after this process drops them.
func (n *Node) startPrivsep() error {
	client, err := privsep.Start(n.opts.PrivilegedProcessCommand, n.logger.errorLogger())
	if err != nil {
		return fmt.Errorf("start the privileged process: %w", err)
	}
	n.privsep = client
	n.onStop("cannot stop the privileged process", client.Close)
	if n.oldProc != nil {
		err = client.BeginRollbackWindow()
	}
	return err
}

// switchUser permanently drops privileges to the worker user a and reads the configuration again through the privileged
// process, so that startup hits the same errors as a reload would. From then on that process opens whatever the worker
// user cannot, such as a renewed key or a port below 1024.
func (n *Node) switchUser(a *privsep.WorkerAccount) (*config.Config, error) {
	if dir := n.clusterResources.DataDir; dir != "" {
		if err := a.ChownAll(dir); err != nil {
			return nil, err
		}
	}
	if err := a.DropPrivileges(); err != nil {
		return nil, err
	}
	return n.privsep.LoadConfig(n.opts.loadConfigWith)
}

// RunPrivileged is the main function of the privileged process. o holds the options of the node that started it.
func RunPrivileged(o Options) error {
	if err := o.validate(); err != nil {
		return err
	}
	return privsep.Run(privsep.Options{
		LoadConfig:      o.loadConfigWith,
		StateDir:        o.defaultPaths.stateDir,
		MakeDefaultDirs: makeDefaultDirs,
		OpenErrorLog: func(list []config.ErrorLog) (*errorlog.Logger, error) {
			set := errorlog.NewOutputSet(errorlog.Options{Stderr: o.Stderr})
			log, _, err := openMainLog(set, &config.Config{Main: config.Main{ErrorLogs: list}})
			return log, err
		},
		StartUpgradeBinary: func(path string) (*os.File, func(), error) {
			return upgrade.StartBinary(o.UpgradeCommand, path, o.SystemdSupervised)
		},
		TestConfigWithBinary: func(path string) error { return upgrade.TestConfig(o.UpgradeCommand, path) },
	})
}
