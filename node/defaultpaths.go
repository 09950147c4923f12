package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
)

// defaultPaths holds the paths used when the configuration sets none.
type defaultPaths struct {
	stateDir  string // directory for temporary files
	pidFile   string
	accessLog string
	errorLog  string
}

// findDefaultPaths returns the default paths of the pid file, logs and temporary files. If a non-root user cannot write
// a standard path, one below prefix is used instead. Without a prefix, only temporary files move, to the system's
// temporary directory.
func findDefaultPaths(prefix string) defaultPaths {
	d := defaultPaths{
		stateDir:  config.DefaultStateDir,
		pidFile:   DefaultPIDFile,
		accessLog: config.DefaultAccessLog,
		errorLog:  config.DefaultErrorLog,
	}
	if os.Geteuid() == 0 {
		return d
	}
	if prefix == "" {
		if !canCreate(d.stateDir) {
			d.stateDir = filepath.Join(os.TempDir(), fmt.Sprintf("weir-%d", os.Geteuid()))
		}
		return d
	}
	if !canCreate(d.stateDir) {
		d.stateDir = prefix
	}
	for _, path := range []*string{&d.pidFile, &d.accessLog, &d.errorLog} {
		if !canCreate(*path) {
			*path = filepath.Join(prefix, filepath.Base(*path))
		}
	}
	return d
}

// canCreate reports whether this process can write path, or create it and its parents.
func canCreate(path string) bool {
	const write = 2
	for {
		err := syscall.Access(path, write)
		if !errors.Is(err, syscall.ENOENT) || path == filepath.Dir(path) {
			return err == nil
		}
		path = filepath.Dir(path)
	}
}

// makeDefaultDirs creates the default log directory if cfg uses it, so that weir starts on a host without a package
// install. Explicitly configured directories are never created.
func makeDefaultDirs(cfg *config.Config) error {
	if !usesDefaultLogDir(cfg) {
		return nil
	}
	dir := filepath.Dir(config.DefaultErrorLog)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("mkdir() %q failed (%w)", dir, errno.Of(err))
	}
	return nil
}

func usesDefaultLogDir(cfg *config.Config) bool {
	if slices.ContainsFunc(cfg.ErrorLogs, func(l config.ErrorLog) bool { return l.Path == config.DefaultErrorLog }) {
		return true
	}
	isDefault := func(l config.AccessLog) bool { return l.Path.Value == config.DefaultAccessLog }
	return cfg.HTTP != nil && slices.ContainsFunc(cfg.HTTP.AccessLogs, isDefault)
}
