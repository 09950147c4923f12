package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/process/pidfile"
)

// RunningInstance identifies the running weir that uses a configuration file.
type RunningInstance struct {
	ControlSocket string // path of the socket file
	// ConfigLoadErr is the error from loading the configuration file, or nil.
	ConfigLoadErr error
	// cfg is the configuration. If ConfigLoadErr is set, it has only File, PID and Data.
	cfg *config.Config
}

// FindRunningInstance finds the control socket of the weir that runs a configuration file. If the file does not load, for instance in
// the middle of an edit, it looks for a running weir that was started with it, and fails only if there is none.
func FindRunningInstance(o Options) (*RunningInstance, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	return o.locateInstance()
}

func (o *Options) locateInstance() (*RunningInstance, error) {
	cfg, problem := o.loadConfig()
	if problem != nil {
		cfg = o.findRunningInstancePaths()
		if cfg == nil {
			return nil, problem
		}
	}
	if hasDefaultPID := cfg.PID == o.defaultPaths.pidFile; hasDefaultPID && usesViewerSocket(cfg) {
		if _, err := os.Stat(cfg.PID); err != nil { // with -p, the default of a viewer differs from that of root
			cfg.PID = DefaultPIDFile
		}
	}
	return &RunningInstance{ControlSocket: controlSocketPath(o.Host, cfg), ConfigLoadErr: problem, cfg: cfg}, nil
}

// socketProbeTimeout bounds the wait for a response from each candidate control socket.
const socketProbeTimeout = 5 * time.Second

// findRunningInstancePaths returns the pid file and data directory of the weir that was started with o.ConfigFile, or
// nil. It tries the paths that can still be parsed from that file, then the default paths. A path may belong to another
// weir, so each process found is asked which configuration file it runs.
func (o *Options) findRunningInstancePaths() *config.Config {
	pids, dirs := config.GuessPIDAndDataPaths(config.Options{File: o.ConfigFile, Prefix: o.Prefix, Globals: o.GlobalDirectives})
	if o.ConfigFile == config.DefaultFile {
		pids = append(pids, o.defaultPaths.pidFile)
		dirs = append(dirs, config.DefaultStateDir)
	}
	named := candidateConfigs(pids, dirs)
	// Use a pid file named in the configuration even if no control socket responds: the process may hang,
	// or have no control socket.
	guess := &config.Config{File: o.ConfigFile, Main: config.Main{PID: o.defaultPaths.pidFile}}
	found := false
	hasPID := func(name string) bool {
		_, err := pidfile.Read(name)
		return err == nil
	}
	if i := slices.IndexFunc(pids, hasPID); i >= 0 {
		guess.PID = pids[i]
		found = true
	}
	asViewer := *guess
	asViewer.Data = append(dirs, config.DefaultStateDir)[0]
	if found && usesViewerSocket(&asViewer) { // a viewer may not ask which file a weir runs
		return &asViewer
	}
	for i, c := range append(named, candidateConfigs([]string{o.defaultPaths.pidFile}, []string{config.DefaultStateDir})...) {
		ctx, cancel := context.WithTimeout(context.Background(), socketProbeTimeout)
		running, err := lifecycle.ConfigEndpoint.Call(ctx, controlClient(o.Host, c), nil)
		cancel()
		switch {
		case err == nil && sameFile(running.File, o.ConfigFile):
			c.File = o.ConfigFile
			c.PID = running.PIDFile
			return c
		case i >= len(named) || errors.Is(err, os.ErrNotExist):
		case err == nil:
			return nil // these paths belong to a weir that runs a different configuration file
		default:
			guess.Data = cmp.Or(guess.Data, c.Data)
			found = true
		}
	}
	if !found {
		return nil
	}
	return guess
}

// candidateConfigs returns a minimal configuration for each pid file in pids and each data directory in dirs, so that
// the control socket's path can be derived from it.
func candidateConfigs(pids, dirs []string) (list []*config.Config) {
	for _, dir := range dirs {
		list = append(list, &config.Config{Main: config.Main{Data: dir}})
	}
	for _, pid := range pids {
		list = append(list, &config.Config{Main: config.Main{PID: pid}})
	}
	return list
}

// sameFile reports whether two paths name the same file, which need not exist.
func sameFile(a, b string) bool {
	if filepath.Clean(a) == filepath.Clean(b) {
		return true
	}
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

// ConfigLoadWarning returns a one-line form of ConfigLoadErr. It returns "" if there is none, or if a viewer merely may not
// read a file.
func (l *RunningInstance) ConfigLoadWarning() string {
	if l.ConfigLoadErr == nil || (errors.Is(l.ConfigLoadErr, os.ErrPermission) && usesViewerSocket(l.cfg)) {
		return ""
	}
	first := l.ConfigLoadErr
	if e, ok := errors.AsType[*config.Error](first); ok {
		first = e
	}
	return fmt.Sprintf("the configuration file has an error and cannot be reloaded: %v", first)
}

// CompareConfig reports whether the running weir was started with this configuration file (same), and whether the file
// has changed since that process loaded it (edited).
func (l *RunningInstance) CompareConfig(running lifecycle.ConfigIdentity) (same, edited bool) {
	return sameFile(running.File, l.cfg.File), l.ConfigLoadErr != nil || running.Digest != lifecycle.ConfigDigest(l.cfg)
}
