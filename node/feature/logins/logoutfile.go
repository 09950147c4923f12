package logins

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/internal/task"
)

const (
	logoutFileName    = "oidc-logouts.json"
	logoutFileVersion = 1
)

// savedLogouts is the content of the file.
type savedLogouts struct {
	Version int      `json:"version"`
	Keys    []string `json:"keys"`
}

// logoutFile keeps the logouts that this node's copy of the state lacks, so that a restart without a quorum revives no session.
type logoutFile struct {
	path  string // empty if nothing is saved
	log   *errorlog.Logger
	tasks *task.Supervisor

	isWriting atomic.Bool // while it is set, the write owns the other fields
	last      []string    // what the file has, unless hasFailed
	hasFailed bool
}

func (f *logoutFile) load() []string {
	if f.path == "" {
		return nil
	}
	var saved savedLogouts
	text, err := os.ReadFile(f.path)
	if err == nil {
		err = durable.DecodeVersionedJSON(text, logoutFileVersion, &saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		f.log.Logf(errorlog.Error, 0, "cannot read the pending OIDC logouts in %q: %v", f.path, err)
	}
	if errors.Is(err, durable.ErrNewerFormat) {
		f.path = ""
	}
	f.last = saved.Keys
	return saved.Keys
}

// save writes keys in the background, because the disk may hang. It must be called again until it reports that the file has them.
func (f *logoutFile) save(keys []string) bool {
	slices.Sort(keys)
	if f.isWriting.Load() {
		return false
	}
	if f.path == "" || (!f.hasFailed && slices.Equal(keys, f.last)) {
		return true
	}
	f.isWriting.Store(true)
	go f.tasks.Do("OIDC session cleanup", func() {
		defer f.isWriting.Store(false)
		text, _ := json.Marshal(savedLogouts{Version: logoutFileVersion, Keys: keys}) // cannot fail for strings
		err := durable.WriteFile(f.path, text, 0o600)
		if err != nil && !f.hasFailed {
			f.log.Logf(errorlog.Warn, 0, "cannot save the pending OIDC logouts in %q, retrying: %v", f.path, err)
		}
		f.last = keys
		f.hasFailed = err != nil
	})
	return false
}

// StateLoaded implements admin.StateListener.
func (s *Service) StateLoaded() {
	if keys := s.logoutFile.load(); len(keys) > 0 {
		s.rememberLogouts(keys, time.Now().Add(-commitGracePeriod))
	}
}
