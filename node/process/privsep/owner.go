package privsep

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errno"
)

// TakeOverFiles gives the worker user the data directory and the state files of a local configuration, which a weir that served as root
// may have written. Call it before DropPrivileges.
func (a *WorkerAccount) TakeOverFiles(cfg *config.Config) error {
	for _, f := range stateFiles(cfg) {
		_ = a.chownStateFile(f.Path) // it may be missing; the balancer reports a file that it cannot use
	}
	if cfg.Data == "" {
		return nil
	}
	for _, dir := range exclusiveParents(cfg.Data) {
		if err := a.makeDirSearchable(dir); err != nil {
			return err
		}
	}
	return a.ChownAll(cfg.Data)
}

// chownStateFile makes the worker user the owner of a regular file of root. It follows no link to the file.
func (a *WorkerAccount) chownStateFile(path string) error {
	named, err := os.Lstat(path)
	if err != nil || !named.Mode().IsRegular() || ownerOf(named) != 0 {
		return err
	}
	f, err := a.safeOpen(path, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	opened, err := f.Stat()
	if err != nil || !os.SameFile(named, opened) {
		return err
	}
	return f.Chown(a.uid, a.gid)
}

// ShareDir lets the worker user create files in a directory, but not replace those of root.
func (a *WorkerAccount) ShareDir(path string) error {
	info, err := os.Stat(path)
	if err != nil || isPublicTempDir(info) {
		return err
	}
	if err := errors.Join(os.Chown(path, -1, a.gid), os.Chmod(path, info.Mode()|fs.ModeSticky|0o070)); err != nil {
		return fmt.Errorf(`cannot let user "%s" write to "%s" (%w)`, a.name, path, errno.Of(err))
	}
	return nil
}

// isPublicTempDir reports whether a directory is one like /tmp, which holds the files of all users.
func isPublicTempDir(info fs.FileInfo) bool {
	return info.Mode()&fs.ModeSticky != 0 && info.Mode().Perm() == 0o777
}

// oldProcessPollInterval is how often chownCaches checks whether the old process has exited.
const oldProcessPollInterval = time.Second

// chownCaches gives the worker user the files that root has added to its caches, which can be millions. If the old process of an upgrade
// serves as root, it adds more, so chownCaches runs again after its exit. oldProc may be nil.
func (a *WorkerAccount) chownCaches(dirs []string, oldProc *os.Process) {
	chownAll := func() {
		for _, dir := range dirs {
			_ = a.chownContents(dir) // the cache reports the files that it cannot use
		}
	}
	followsRoot := oldProc != nil && runsAsRoot(oldProc.Pid)
	chownAll()
	if !followsRoot {
		return
	}
	for oldProc.Signal(syscall.Signal(0)) == nil {
		time.Sleep(oldProcessPollInterval)
	}
	chownAll()
}

// chownContents is like ChownAll, but only for a directory that the worker user owns already.
func (a *WorkerAccount) chownContents(path string) error {
	root, err := openConfined(path, replaceableByNonRoot)
	if err != nil {
		return err
	}
	defer root.Close()
	if info, err := root.Stat("."); err != nil || ownerOf(info) != a.uid {
		return err
	}
	return a.chownTree(root)
}
