package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
)

// defaultPaths holds the paths used when the configuration sets none.
type defaultPaths struct {
	state     string // directory for temporary files
	pid       string
	accessLog string
	errorLog  string
}

// findDefaultPaths returns the standard paths. Those that a non-root user cannot write move below prefix. Without a
// prefix, only temporary files move, to the system's temporary directory.
func findDefaultPaths(prefix string) defaultPaths {
	d := defaultPaths{config.DefaultStateDir, DefaultPID, config.DefaultAccessLog, config.DefaultErrorLog}
	if os.Geteuid() == 0 {
		return d
	}
	if prefix == "" {
		if !canCreate(d.state) {
			d.state = filepath.Join(os.TempDir(), fmt.Sprintf("weir-%d", os.Geteuid()))
		}
		return d
	}
	if !canCreate(d.state) {
		d.state = prefix
	}
	for _, path := range []*string{&d.pid, &d.accessLog, &d.errorLog} {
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
	dir := filepath.Dir(config.DefaultErrorLog)
	uses := false
	for _, l := range cfg.ErrorLogs {
		uses = uses || l.Path == config.DefaultErrorLog
	}
	if cfg.HTTP != nil {
		for _, l := range cfg.HTTP.AccessLogs {
			uses = uses || l.Path.Value == config.DefaultAccessLog
		}
	}
	if !uses {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("mkdir() %q failed (%w)", dir, errno.Of(err))
	}
	return nil
}
