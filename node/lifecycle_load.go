package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/errorlog"
)

// StarterConfig is a minimal configuration for new users.
const StarterConfig = `events {}

http {
    upstream app {
        server 127.0.0.1:3000;
    }

    server {
        listen 8080;

        location / {
            proxy_pass http://app;
            proxy_set_header Host $host;
        }
    }
}
`

// load reads the configuration, or returns the one that WantsDaemon has just read.
func (o *Options) load() (*config.Config, error) {
	if cfg := o.preloaded; cfg != nil {
		o.preloaded = nil
		return cfg, nil
	}
	return o.loadFrom(nil, nil)
}

// loadFrom reads the configuration through the given functions; see config.Options.
func (o *Options) loadFrom(readFile func(string) ([]byte, error), glob func(string) ([]string, error)) (*config.Config, error) {
	cfg, err := o.Load(config.Options{
		File: o.File, Prefix: o.Prefix, Globals: o.Globals,
		AccessLog: o.defaultPaths.accessLog, ErrorLog: o.errorLog(), StateDir: o.defaultPaths.state, DefaultPort: o.defaultPort,
		ReadFile: readFile, Glob: glob,
	})
	if err != nil {
		return nil, err
	}
	// `-e stderr` reaches the configuration as a file name. It is unambiguous, because all real paths are absolute. The
	// http block shares the main context's list.
	for i, l := range cfg.ErrorLogs {
		if l.Path == StderrLog {
			cfg.ErrorLogs[i] = config.ErrorLog{Stderr: true, Level: l.Level}
		}
	}
	if cfg.PID == "" && o.OwnProcess { // a node that shares its process writes a pid file only if configured
		cfg.PID = o.defaultPaths.pid
	}
	return cfg, nil
}

// logLoadError logs why a configuration cannot be used, with a hint if the file is missing or a non-root user lacks
// permission.
func (j *nodeLogger) logLoadError(o *Options, err error) {
	var loadErr *config.LoadError
	if errors.As(err, &loadErr) {
		j.logDiagnostics(loadErr.Config, j.echoLevel >= errorlog.Notice)
	} else {
		j.logError(errorlog.Emerg, err)
	}
	var ce *config.Error
	switch {
	case errors.As(err, &ce) && ce.File == "" && errors.Is(err, fs.ErrNotExist):
		j.printf("to begin with, write this to the file and try it with -t:\n\n%s", StarterConfig)
	case errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
		j.printf("start it as root; an ordinary user takes ports from 1024 on, and a folder for logs and the pid file by -p")
	}
}

// logDiagnostics logs a configuration's errors, warnings and notes in file order. Directives that weir ignores are
// listed if list is set, and otherwise counted.
func (j *nodeLogger) logDiagnostics(cfg *config.Config, list bool) {
	ignored := 0
	for _, r := range cfg.Diagnostics() {
		level := errorlog.Warn
		switch r := r.(type) {
		case *config.Error:
			level = errorlog.Emerg
		case config.Note:
			if !list && r.State == config.Ignored {
				ignored++
				continue
			}
			level = errorlog.Notice
		}
		j.logf(level, "%s", r)
	}
	if ignored > 0 {
		j.logf(errorlog.Notice, "%d directives have no effect in weir; \"weir -t\" lists them", ignored)
	}
}

// printf writes a line without a level to stderr only.
func (j *nodeLogger) printf(format string, args ...any) {
	j.mu.RLock()
	defer j.mu.RUnlock()
	if j.stderr != nil {
		// There is nowhere to report a failed write to stderr.
		_, _ = fmt.Fprintf(j.stderr, "weir: "+format+"\n", args...)
	}
}

// WantsDaemon reports whether the configuration has `daemon on`. It returns false if loading fails; starting the node
// reports the error. The configuration is cached in o for that start.
func WantsDaemon(o *Options) bool {
	valid := *o
	if valid.validate() != nil {
		return false
	}
	cfg, err := valid.load()
	if err != nil {
		return false
	}
	o.preloaded = cfg
	return cfg.Daemon
}
