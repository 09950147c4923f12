package logins

import (
	"slices"
	"time"

	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errorlog"
)

const (
	logoutFileName    = "oidc-logouts.json"
	logoutFileVersion = 1
)

// savedLogouts is the content of the file.
type savedLogouts struct {
	Keys []string `json:"keys"`
}

// newLogoutFile returns the file with the logouts that this node's copy of the state lacks, so that a restart without a quorum revives
// no session.
func newLogoutFile(o Options) *durable.File[savedLogouts] {
	f := durable.NewFile[savedLogouts](o.Files, logoutFileName, logoutFileVersion)
	f.OnFailure(func(err error) {
		o.Log.Logf(errorlog.Warn, 0, "cannot save the pending OIDC logouts in %q, retrying: %v", f.Path(), err)
	})
	return f
}

// saveLogouts sorts keys, so that the same ones are not written again, and saves them in the background.
func (s *Service) saveLogouts(keys []string) {
	slices.Sort(keys)
	s.logoutFile.Set(savedLogouts{Keys: keys})
}

// StateLoaded implements admin.StateListener.
func (s *Service) StateLoaded() {
	saved, err := s.logoutFile.Load()
	if err != nil {
		s.opts.Log.Logf(errorlog.Error, 0, "cannot read the pending OIDC logouts in %q: %v", s.logoutFile.Path(), err)
	}
	if len(saved.Keys) > 0 {
		s.rememberLogouts(saved.Keys, time.Now().Add(-commitGracePeriod))
	}
}
