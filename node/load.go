package node

import (
	"errors"
	"io/fs"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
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

// loadConfig reads the configuration, or returns the one that WantsDaemon has just read.
func (o *Options) loadConfig() (*config.Config, error) {
	if cfg := o.preloadedConfig; cfg != nil {
		o.preloadedConfig = nil
		return cfg, nil
	}
	return o.loadConfigWith(nil, nil)
}

func (o *Options) configOptions() config.Options {
	return config.Options{
		File:        o.ConfigFile,
		Prefix:      o.Prefix,
		Globals:     o.GlobalDirectives,
		AccessLog:   o.defaultPaths.accessLog,
		ErrorLog:    o.fallbackErrorLogPath(),
		StateDir:    o.defaultPaths.stateDir,
		DefaultPort: o.defaultPort,
	}
}

// loadConfigWith reads the configuration through the given functions; see config.Options.
func (o *Options) loadConfigWith(readFile func(string) ([]byte, error), glob func(string) ([]string, error)) (*config.Config, error) {
	options := o.configOptions()
	options.ReadFile = readFile
	options.Glob = glob
	cfg, err := o.LoadConfig(options)
	if err != nil {
		return nil, err
	}
	// `-e stderr` appears in cfg as a log file named "stderr"; convert it to logging to standard error. Real log files
	// cannot match, because their paths are absolute. The http block shares this slice, so the change applies there
	// too.
	for i, l := range cfg.ErrorLogs {
		if l.Path == StderrLogName {
			cfg.ErrorLogs[i] = config.ErrorLog{Stderr: true, Level: l.Level, JSON: l.JSON}
		}
	}
	if cfg.PID == "" && o.ManagesProcessSettings { // use the default pid file only if this node controls the whole OS process
		cfg.PID = o.defaultPaths.pidFile
	}
	return cfg, nil
}

// logLoadError logs why a configuration cannot be used, with a hint if the file is missing or a non-root user lacks
// permission.
func (l *nodeLogger) logLoadError(o *Options, err error) {
	if loadErr, ok := errors.AsType[*config.LoadError](err); ok {
		l.logDiagnostics(loadErr.Config)
	} else {
		l.logError(errorlog.Emerg, err)
	}
	confErr, ok := errors.AsType[*config.Error](err)
	switch {
	case ok && confErr.File == "" && errors.Is(err, fs.ErrNotExist):
		l.printf("to get started, save this minimal configuration in that file and test it with \"weir -t\":\n\n%s", StarterConfig)
	case errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0:
		l.printf("run weir as root, or use ports from 1024 up and pass -p with a writable directory for the logs and the pid file")
	}
}

// logDiagnostics logs a configuration's errors, warnings and notes.
func (l *nodeLogger) logDiagnostics(cfg *config.Config) {
	for _, r := range cfg.Diagnostics() {
		level := errorlog.Warn
		switch r.(type) {
		case *config.Error:
			level = errorlog.Emerg
		case config.Note:
			level = errorlog.Notice
		}
		l.logf(level, "%s", r)
	}
}

// WantsDaemon reports whether the configuration has `daemon on`. It returns false if loading fails; starting the node
// reports the error. The configuration is cached in o for that start.
func WantsDaemon(o *Options) bool {
	valid := *o
	if valid.validate() != nil {
		return false
	}
	cfg, err := valid.loadConfig()
	if err != nil {
		return false
	}
	o.preloadedConfig = cfg
	return cfg.Daemon
}
