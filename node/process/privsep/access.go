package privsep

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-lb/weir/config"
)

// CheckDataDir returns an error if the worker user could not reach the data directory of cfg. a may be nil.
func (a *WorkerAccount) CheckDataDir(cfg *config.Config) error {
	if a == nil || cfg.Data == "" {
		return nil
	}
	closed := a.findClosedDir(filepath.Dir(cfg.Data))
	if closed == "" || slices.Contains(dirsToOpen(cfg), closed) {
		return nil
	}
	return fmt.Errorf(`user "%s" cannot use the data directory "%s", because it cannot enter "%s"; %s`, a.name, cfg.Data, closed, accessAdvice)
}

const accessAdvice = `change the permissions, or name another user with "user"`

// FindAccessProblems returns an error for each directory, socket or file that cfg names and that the serving process could not use as
// the worker user. It allows for what the privileged process opens for that user, and for the directories that it gives to it. a may be nil.
func (a *WorkerAccount) FindAccessProblems(cfg *config.Config) (problems []error) {
	if a == nil {
		return nil
	}
	owned := a.dirsToOwn(cfg.LocalConfig())
	opened := dirsToOpen(cfg)
	isChecked := map[pathUse]bool{}
	for _, use := range listPathUses(cfg) {
		key := pathUse{path: use.path, action: use.action}
		if isChecked[key] {
			continue
		}
		isChecked[key] = true
		if !a.canUse(use, owned, opened) {
			problems = append(problems, use.pos.Errorf(`user "%s" cannot %s "%s"`, a.name, use.action, use.path))
		}
	}
	if cfg.Transparent && a.transparentErr != nil {
		problems = append(problems, fmt.Errorf(`"proxy_bind ... transparent" will fail: %w`, a.transparentErr))
	}
	return problems
}

// CheckUpgrade returns an error if the worker user must not take over from the old process of an upgrade, because it could not use what
// cfg names. The choice of a user directive stands, unless it replaces root. a may be nil.
func (a *WorkerAccount) CheckUpgrade(cfg *config.Config, oldPID int) error {
	if a == nil || (cfg.User != "" && !runsAsRoot(oldPID)) {
		return nil
	}
	var problems []string
	for _, problem := range a.FindAccessProblems(cfg) {
		problems = append(problems, problem.Error())
	}
	if problems == nil {
		return nil
	}
	return fmt.Errorf(`the new process would serve as "%s": %s; %s`, a.name, strings.Join(problems, "; "), accessAdvice)
}

// canUse reports whether the worker user has the access that use needs, once it owns the directories in owned and can enter those in opened.
func (a *WorkerAccount) canUse(use pathUse, owned, opened []string) bool {
	if use.isPattern { // other programs' files may match too, so one that works is enough
		matches, _ := filepath.Glob(use.path) // a name that is no valid pattern matches nothing
		return len(matches) == 0 || slices.ContainsFunc(matches, func(path string) bool {
			return a.canUse(pathUse{path: path, action: use.action}, owned, opened)
		})
	}
	if i := slices.IndexFunc(owned, func(dir string) bool { return config.IsBelow(dir, use.path) }); i >= 0 {
		closed := a.findClosedDir(filepath.Dir(owned[i]))
		return closed == "" || slices.Contains(opened, closed) || slices.ContainsFunc(owned, func(dir string) bool { return config.IsBelow(dir, closed) })
	}
	err := a.access(use.path, use.mode())
	if errors.Is(err, fs.ErrNotExist) && use.action == actionCreate {
		err = a.access(filepath.Dir(use.path), use.mode())
	}
	if !errors.Is(err, syscall.EACCES) { // root would get any other error too
		return true
	}
	return use.mode()&unix.W_OK == 0 && slices.Contains(opened, a.findClosedDir(use.path))
}

// dirsToOwn returns the directories that a local configuration makes the worker user the owner of.
func (a *WorkerAccount) dirsToOwn(cfg *config.Config) (dirs []string) {
	if cfg.Data != "" {
		dirs = append(dirs, cfg.Data)
	}
	for _, path := range workerDirs(cfg) {
		if parent, _, _ := a.findWorkerWritableParent(path); parent == "" || isEmptyDir(path) { // see ensureWorkerOwnedDir
			dirs = append(dirs, path)
		}
	}
	return dirs
}

// dirsToOpen returns the directories that weir lets the worker user pass through: the default state directory,
// and the parents of the data directory that contain nothing else.
func dirsToOpen(cfg *config.Config) []string {
	return append(exclusiveParents(cfg.Data), config.DefaultStateDir)
}

// exclusiveParents returns the parents of a directory that belong to root and contain nothing but the path to it, and the members
// file that package cluster keeps beside a data directory.
func exclusiveParents(path string) (parents []string) {
	for ; path != "" && filepath.Dir(path) != "/"; path = filepath.Dir(path) {
		if info, err := os.Lstat(filepath.Dir(path)); err != nil || ownerOf(info) != 0 {
			break
		}
		entries, err := os.ReadDir(filepath.Dir(path))
		isUnrelated := func(e fs.DirEntry) bool { return strings.TrimSuffix(e.Name(), ".members") != filepath.Base(path) }
		if err != nil || len(entries) == 0 || slices.ContainsFunc(entries, isUnrelated) {
			break
		}
		parents = append(parents, filepath.Dir(path))
	}
	return parents
}

func isEmptyDir(path string) bool {
	dir, err := os.Open(path)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(1) // it returns io.EOF for an empty directory
	return len(names) == 0
}

// findClosedDir returns the outermost of dir and its parents that the worker user cannot enter, or "".
func (a *WorkerAccount) findClosedDir(dir string) (closed string) {
	for ; dir != "/" && errors.Is(a.access(dir, unix.X_OK), syscall.EACCES); dir = filepath.Dir(dir) {
		closed = dir
	}
	return closed
}

// access asks the kernel whether the worker user has the rights in mode for a path, so that access control lists count too.
func (a *WorkerAccount) access(path string, mode uint32) error {
	check := func() error { return syscall.Access(path, mode) }
	if os.Geteuid() != 0 { // this process is that user already
		return check()
	}
	return a.asRealUser(check)
}
