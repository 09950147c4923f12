package certs

import (
	"context"
	"strings"
	"sync"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/store"
)

// Installer copies the stored certificates into the balancer. It is safe for concurrent use.
type Installer struct {
	store        *store.Store
	managedCerts *tlsconfig.ManagedStore
	log          *errorlog.Logger
	previous     *previousCertificates

	mu        sync.Mutex
	installed map[string]installResult // by certificate ID
}

// installResult is the result of the latest attempt to install a certificate.
type installResult struct {
	revision uint64
	err      string
}

// NewInstaller returns an Installer that has installed nothing yet.
func NewInstaller(s *store.Store, managed *tlsconfig.ManagedStore, log *errorlog.Logger) *Installer {
	return &Installer{
		store:        s,
		managedCerts: managed,
		log:          log,
		previous:     newPreviousCertificates(s, managed, log),
		installed:    map[string]installResult{},
	}
}

// Run installs the stored certificates, and then each change, until ctx is done.
func (in *Installer) Run(ctx context.Context) {
	for {
		changed := in.store.Changed()
		in.Sync()
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// Sync returns once the balancer has the certificates that are in the local store now. If one cannot be read, its
// previous version stays in use.
func (in *Installer) Sync() {
	in.mu.Lock()
	defer in.mu.Unlock()
	entries := in.store.List(keyPairDocumentPrefix)
	next := make(map[string]installResult, len(entries))
	for _, e := range entries {
		id := strings.TrimPrefix(e.Key, keyPairDocumentPrefix)
		next[id] = in.installed[id]
		if next[id] == (installResult{revision: e.Revision}) {
			continue
		}
		result := in.install(id)
		if result.err != "" && result.err != next[id].err {
			in.log.Logf(errorlog.Error, 0, "cannot install certificate %q: %s", id, result.err)
		}
		next[id] = result
	}
	for id := range in.installed {
		if _, stored := next[id]; !stored {
			in.managedCerts.Remove(id)
		}
	}
	in.installed = next
	in.previous.sync()
}

func (in *Installer) install(id string) installResult {
	d, revision, err := keyPairDocument(id).Read(in.store)
	if err == nil && revision != 0 {
		err = in.managedCerts.Install(id, []byte(d.Chain), []byte(d.Key))
	}
	if err != nil {
		return installResult{revision, err.Error()}
	}
	return installResult{revision: revision}
}

// LastError returns why a stored certificate is not installed on this node, or "".
func (in *Installer) LastError(id string) string {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.installed[id].err
}
