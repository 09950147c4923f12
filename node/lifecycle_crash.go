package node

import (
	"errors"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
)

// recordCrashes makes the runtime also write panic traces to cfg's first error log file, because a daemon's stderr is
// discarded. It is called again whenever the file may have changed.
func (n *Node) recordCrashes(cfg *config.Config) {
	if !n.opts.OwnProcess {
		return
	}
	for _, l := range cfg.ErrorLogs {
		if l.Path == "" {
			continue
		}
		f, err := n.logs.OpenFile(l.Path)
		if err == nil {
			err = errors.Join(f.SetCrashOutput(), f.Close())
		}
		if err != nil {
			n.logger.logf(errorlog.Warn, "a crash will not be recorded in the error log: %s", err)
		}
		return
	}
}
