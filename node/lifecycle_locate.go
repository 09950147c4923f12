package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/control"
)

// Location identifies the running weir that uses a configuration file.
type Location struct {
	Socket string // the control socket
	// Problem is why the file does not load, or nil.
	Problem error
	// cfg is the configuration. If there is a Problem it has only File, PID and Data.
	cfg *config.Config
}

// Locate finds the control socket of the weir that runs a configuration file. If the file does not load, for instance in
// the middle of an edit, Locate looks for a running weir that was started with it, and fails only if there is none.
func Locate(o Options) (*Location, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	return o.locate()
}

func (o *Options) locate() (*Location, error) {
	cfg, problem := o.load()
	if problem != nil {
		if cfg = o.findRunning(); cfg == nil {
			return nil, problem
		}
	}
	return &Location{Socket: controlPath(cfg), Problem: problem, cfg: cfg}, nil
}

// locateTimeout bounds the wait for each control socket that may be the right one.
const locateTimeout = 5 * time.Second

// findRunning returns the paths of the weir that was started with o.File, or nil. It tries what is still legible in the
// file, then the defaults. Those may belong to another weir, so each is asked which file it runs.
func (o *Options) findRunning() *config.Config {
	pids, dirs := config.ScanPaths(config.Options{File: o.File, Prefix: o.Prefix, Globals: o.Globals})
	if o.File == config.DefaultFile {
		pids, dirs = append(pids, o.defaultPaths.pid), append(dirs, config.DefaultStateDir)
	}
	named := socketCandidates(pids, dirs)
	// Trust the paths in the file even without confirmation: the process may be an older version, hang, or have no
	// control socket.
	guess, found := &config.Config{File: o.File, Main: config.Main{PID: o.defaultPaths.pid}}, false
	if i := slices.IndexFunc(pids, func(name string) bool { _, err := readPID(name); return err == nil }); i >= 0 {
		guess.PID, found = pids[i], true
	}
	for i, c := range append(named, socketCandidates([]string{o.defaultPaths.pid}, []string{config.DefaultStateDir})...) {
		ctx, cancel := context.WithTimeout(context.Background(), locateTimeout)
		running, err := (&control.Client{Path: controlPath(c)}).Configuration(ctx)
		cancel()
		switch {
		case err == nil && sameFile(running.File, o.File):
			c.File, c.PID = o.File, running.PIDFile
			return c
		case i >= len(named) || errors.Is(err, os.ErrNotExist):
		case err == nil:
			return nil // the paths are those of a weir with another file
		default:
			guess.Data, found = cmp.Or(guess.Data, c.Data), true
		}
	}
	if !found {
		return nil
	}
	return guess
}

// socketCandidates returns a configuration for each place where a control socket may be.
func socketCandidates(pids, dirs []string) (list []*config.Config) {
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
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return filepath.Clean(a) == filepath.Clean(b) || errA == nil && errB == nil && os.SameFile(x, y)
}

// Warning returns a one-line form of Problem, or "" if there is none.
func (l *Location) Warning() string {
	if l.Problem == nil {
		return ""
	}
	first := l.Problem
	if e, ok := errors.AsType[*config.Error](first); ok {
		first = e
	}
	return fmt.Sprintf("the configuration file has an error and cannot be reloaded: %v", first)
}

// Compare reports whether a running weir was started with the located file, and whether that has been edited since it was
// loaded.
func (l *Location) Compare(running control.Configuration) (same, edited bool) {
	return sameFile(running.File, l.cfg.File), l.Problem != nil || running.Digest != configDigest(l.cfg)
}

// configDigest hashes the text of a configuration, without the state files that weir itself rewrites.
func configDigest(cfg *config.Config) string {
	stateFiles := map[string]bool{}
	for _, u := range cfg.Upstreams() {
		stateFiles[u.State] = true
	}
	sum := sha256.New()
	for _, f := range cfg.Files {
		if !stateFiles[f.Name] {
			sum.Write(f.Text)
		}
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// Configuration implements control.Admin.
func (o *adminService) Configuration() (c control.Configuration) {
	if cfg := o.balancer.Config(); cfg != nil {
		c = control.Configuration{File: cfg.File, Digest: configDigest(cfg), PIDFile: cfg.PID}
	}
	return c
}
