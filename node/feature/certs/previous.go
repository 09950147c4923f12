package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
)

const (
	previousDocumentPrefix = "cert/previous/"
	// previousSyncInterval is how often the stored previous certificates are checked while there are any.
	previousSyncInterval = 5 * time.Second
	// previousRetention is how long previous certificates stay stored although the leader's configuration has no use for them.
	// Other nodes may have been reloaded before the leader.
	previousRetention = 24 * time.Hour
)

// storedPrevious is the stored form of the previous certificates of one ACME certificate.
type storedPrevious struct {
	StoredAt time.Time `json:"stored_at"`
	KeyPairs []keyPair `json:"key_pairs"`
}

func previousDocument(id string) store.Document[storedPrevious] {
	return store.Document[storedPrevious]{Key: previousDocumentPrefix + id, Version: formatVersion, Encrypt: true, WrapError: wrapReadError}
}

// previousCertificates keeps a server that changes from certificate files to ACME on the files' certificates until its own is issued.
// A node takes them from its outgoing configuration, which needs no quorum, and then stores them for nodes that start later. It is
// safe for concurrent use.
type previousCertificates struct {
	store   *store.Store
	managed *tlsconfig.ManagedStore
	log     *errorlog.Logger
	changed chan struct{} // wakes run

	mu         sync.Mutex
	configured map[string]bool               // the IDs of the ACME certificates in the active configuration
	served     map[string][]*tls.Certificate // by the ID of the pending ACME certificate
}

func newPreviousCertificates(s *store.Store, managed *tlsconfig.ManagedStore, log *errorlog.Logger) *previousCertificates {
	return &previousCertificates{store: s, managed: managed, log: log, changed: make(chan struct{}, 1), served: map[string][]*tls.Certificate{}}
}

// keep selects the previous certificates for the configuration that is about to start, given the key pairs of the outgoing one.
func (p *previousCertificates) keep(wanted []*config.ACMECertificate, outgoing []*tls.Certificate) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var candidates []*tls.Certificate
	for id, list := range p.served {
		if p.configured[id] { // its names may change again before it is issued
			candidates = append(candidates, list...)
		} else {
			p.serveLocked(id, nil)
		}
	}
	candidates = append(candidates, outgoing...)
	p.configured = map[string]bool{}
	for _, conf := range wanted {
		p.configured[conf.ID] = true
		if !p.isIssued(conf.ID) && p.served[conf.ID] == nil {
			p.serveLocked(conf.ID, coveringAnyName(candidates, conf.Names))
		}
	}
	p.syncLocked()
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

func coveringAnyName(candidates []*tls.Certificate, names []string) (list []*tls.Certificate) {
	for _, c := range candidates {
		covers := slices.ContainsFunc(names, func(name string) bool { return tlsconfig.CoversName(c.Leaf, name) })
		if covers && !slices.Contains(list, c) {
			list = append(list, c)
		}
	}
	return list
}

// isIssued reports whether an unexpired certificate is installed. An expired one may remain from an earlier use of ACME.
func (p *previousCertificates) isIssued(id string) bool {
	c := p.managed.Certificate(id)
	return c != nil && time.Now().Before(c.Leaf.NotAfter)
}

func (p *previousCertificates) serveLocked(id string, list []*tls.Certificate) {
	p.managed.SetPrevious(id, list)
	if len(list) == 0 {
		delete(p.served, id)
	} else {
		p.served[id] = list
	}
}

// sync drops the previous certificates whose successor is installed, and loads the stored ones that this node lacks.
func (p *previousCertificates) sync() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.syncLocked()
}

func (p *previousCertificates) syncLocked() {
	for id := range p.served {
		if p.isIssued(id) {
			p.serveLocked(id, nil)
		}
	}
	for _, entry := range p.store.List(previousDocumentPrefix) {
		id := strings.TrimPrefix(entry.Key, previousDocumentPrefix)
		if !p.configured[id] || p.served[id] != nil || p.isIssued(id) {
			continue
		}
		stored, _, _ := previousDocument(id).Read(p.store) // if it is unreadable, the certificate is reported as pending without one
		var list []*tls.Certificate
		for _, pair := range stored.KeyPairs {
			if c, err := tlsconfig.ParseKeyPair([]byte(pair.Chain), []byte(pair.Key)); err == nil {
				list = append(list, c)
			}
		}
		p.serveLocked(id, list)
	}
}

// notAfter returns when the first of the previous certificates for an ID expires, or zero if there is none.
func (p *previousCertificates) notAfter(id string) (earliest time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.served[id] {
		if earliest.IsZero() || c.Leaf.NotAfter.Before(earliest) {
			earliest = c.Leaf.NotAfter
		}
	}
	return earliest
}

// localNode tells whether this node may act for the cluster.
type localNode interface {
	SelfCapabilities() capability.Set
	RunsCommittedConfig() bool
}

// run stores this node's previous certificates and, on the leader, deletes obsolete ones, until ctx is done. It sets no timer while
// there are none.
func (p *previousCertificates) run(ctx context.Context, node localNode) {
	for failed := false; ctx.Err() == nil; {
		storeChanged := p.store.Changed()
		p.mu.Lock()
		served := maps.Clone(p.served)
		configured := p.configured
		p.mu.Unlock()
		var err error
		if node.SelfCapabilities().Has(capability.Member | capability.FollowsLog) {
			err = p.storeMissing(ctx, served, configured)
		}
		if err == nil && p.store.IsLeader() && node.RunsCommittedConfig() {
			err = p.deleteObsolete(ctx, configured)
		}
		if err != nil && !failed && ctx.Err() == nil {
			p.log.Logf(errorlog.Warn, 0, "cannot update the stored previous certificates, retrying: %v", err)
		}
		failed = err != nil
		var retry <-chan time.Time
		if len(served) > 0 || len(p.store.List(previousDocumentPrefix)) > 0 {
			retry = time.After(previousSyncInterval)
		}
		select {
		case <-ctx.Done():
		case <-storeChanged:
		case <-p.changed:
		case <-retry:
		}
	}
}

func (p *previousCertificates) storeMissing(ctx context.Context, served map[string][]*tls.Certificate, configured map[string]bool) error {
	for id, list := range served {
		document := previousDocument(id)
		if _, revision, _ := p.store.Get(document.Key); revision != 0 || !configured[id] || p.isIssued(id) {
			continue
		}
		stored := storedPrevious{StoredAt: time.Now().UTC()}
		for _, c := range list {
			chain, key, err := tlsconfig.EncodeKeyPair(c)
			if err != nil {
				return err
			}
			stored.KeyPairs = append(stored.KeyPairs, keyPair{Chain: string(chain), Key: string(key)})
		}
		if _, err := p.store.Write(ctx, document.Put(&stored).If(0)); err != nil && !errors.Is(err, store.ErrConflict) {
			return err
		}
	}
	return nil
}

func (p *previousCertificates) deleteObsolete(ctx context.Context, configured map[string]bool) error {
	for _, entry := range p.store.List(previousDocumentPrefix) {
		id := strings.TrimPrefix(entry.Key, previousDocumentPrefix)
		obsolete := p.isIssued(id)
		if !obsolete && !configured[id] {
			stored, _, err := previousDocument(id).Read(p.store)
			obsolete = err == nil && time.Since(stored.StoredAt) > previousRetention
		}
		if !obsolete {
			continue
		}
		if _, err := p.store.Write(ctx, previousDocument(id).Delete()); err != nil {
			return err
		}
	}
	return nil
}
