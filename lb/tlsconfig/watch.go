package tlsconfig

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
)

// Certificate files are polled, because inotify misses changes on network file systems and behind symbolic links, and
// needs access to directories that the worker user may lack. The polling interval grows with the number of key pairs to
// bound the cost.
const (
	minWatchInterval        = time.Second
	watchIntervalPerKeyPair = 10 * time.Millisecond
)

// watchedFiles is the watcher's state for one key pair.
type watchedFiles struct {
	pair              KeyPair
	passwords         [][]byte // key passwords read at configuration load, since the password file may be a pipe that cannot be read again
	loadedVersion     string   // FileVersion of the certificate and key files at the last attempt to load them
	lastPolledVersion string   // FileVersion of the certificate and key files at the previous poll
	retryAt           time.Time
}

// errNotRegular excludes pipes and devices, which cannot be read a second time.
var errNotRegular = errors.New("not a regular file")

// FileVersion returns a text that changes whenever the file is modified or replaced. It is empty unless the file is regular.
func FileVersion(info fs.FileInfo) string {
	s, ok := info.Sys().(*syscall.Stat_t)
	if !ok || !info.Mode().IsRegular() {
		return ""
	}
	return fmt.Sprint(s.Dev, s.Ino, s.Size, s.Mtim.Nano(), s.Ctim.Nano())
}

// StatFileVersion returns the FileVersion of a file, following symbolic links.
func StatFileVersion(name string) (string, error) {
	info, err := os.Stat(name)
	if err != nil {
		return "", err
	}
	return FileVersion(info), nil
}

// keyPairFileVersion returns the combined version of a certificate file and its key file.
func (f *FileLoader) keyPairFileVersion(p KeyPair) (version string, err error) {
	stat := f.FileVersion
	if stat == nil {
		stat = StatFileVersion
	}
	for _, name := range []string{p.Certificate, p.Key} {
		if strings.HasPrefix(name, "data:") {
			continue
		}
		v, err := stat(name)
		if err != nil {
			v = err.Error() // the error text serves as the file's version; the error itself is reported when the file is loaded
		} else if v == "" {
			return "", errNotRegular
		}
		version += v + "\n"
	}
	return version, nil
}

// Watcher replaces server certificates when their files change.
type Watcher struct {
	loader FileLoader // never caches, so that changed files are really read again
	slots  []*Slot
}

// NewWatcher returns a watcher for the server certificates that f has loaded from regular files, or nil if there are none.
func (f *FileLoader) NewWatcher() *Watcher {
	slots := slices.DeleteFunc(slices.Clone(f.certSlots), func(s *Slot) bool { return s.files == nil || s.files.loadedVersion == "" })
	if len(slots) == 0 {
		return nil
	}
	return &Watcher{FileLoader{ReadFile: f.ReadFile, FileVersion: f.FileVersion, RSALimiter: f.RSALimiter}, slots}
}

// Run polls the files until ctx is done.
func (w *Watcher) Run(ctx context.Context, log *errorlog.Logger) {
	ticker := time.NewTicker(minWatchInterval + time.Duration(len(w.slots))*watchIntervalPerKeyPair)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for _, s := range w.slots {
			if ctx.Err() != nil {
				return
			}
			replaced, err := w.poll(s, time.Now())
			if replaced {
				log.Logf(errorlog.Notice, 0, "loaded the changed certificate %q, valid until %s", s.name, formatTime(s.Leaf().NotAfter))
			} else if err != nil && s.setError(err) {
				log.Logf(errorlog.Error, 0, "%v; the previous certificate %q stays in use", err, s.name)
			}
		}
	}
}

// watchRetryInterval is the delay before rejected files are read again although they have not changed. The cause may
// have been temporary, such as a lack of file descriptors.
const watchRetryInterval = time.Minute

// poll reloads s's certificate and key files if they have changed. It waits until two polls in a row see the same file
// version, because the two files, and the certificates of a chain, are not written atomically.
func (w *Watcher) poll(s *Slot, now time.Time) (replaced bool, err error) {
	f := s.files
	version, err := w.loader.keyPairFileVersion(f.pair)
	settled := version == f.lastPolledVersion
	f.lastPolledVersion = version
	if err != nil || !settled || (version == f.loadedVersion && (f.retryAt.IsZero() || now.Before(f.retryAt))) {
		return false, nil
	}
	f.loadedVersion = version
	f.retryAt = now.Add(watchRetryInterval)
	c, err := w.loader.loadKeyPair(f.pair, f.passwords)
	if err != nil {
		return false, err
	}
	old := s.current.Load()
	what := fmt.Sprintf("the new certificate in %q", s.name)
	if err := CheckValidity(what, c.Leaf, now); err != nil && CheckValidity(s.name, old.Leaf, now) == nil {
		if c.Leaf.NotBefore.After(now) && c.Leaf.NotBefore.Before(f.retryAt) {
			f.retryAt = c.Leaf.NotBefore
		}
		return false, err
	}
	f.retryAt = time.Time{}
	if slices.EqualFunc(c.Certificate, old.Certificate, slices.Equal) {
		c = old // the certificate is unchanged, so keep the old value and its stapled OCSP response
	}
	s.set(c)
	return c != old, nil
}
