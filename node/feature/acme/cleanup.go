package acme

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
)

// deleteObsoleteCertificates deletes certificates that the configuration does not name, which includes the on-demand ones. They are
// kept until they expire, so that reverting the configuration needs no new ACME order. They are also kept for a day after their last
// activity, because other nodes may have a newer configuration.
func (m *Manager) deleteObsoleteCertificates(ctx context.Context, cfg *Config, now time.Time) {
	configured := map[string]bool{}
	for _, c := range cfg.source.ACMECertificates {
		configured[c.ID] = true
	}
	for _, entry := range m.opts.Store.List(scheduleKeyPrefix) {
		id := strings.TrimPrefix(entry.Key, scheduleKeyPrefix)
		if configured[id] || !isCertificateObsolete(m.opts.Store, id, now) {
			continue
		}
		m.removeAbandonedDNSRecords(ctx, cfg, id)
		writes := append(certs.DeleteCertificate(id), orderDocument(id).Delete(), scheduleDocument(id).Delete().If(entry.Revision))
		if _, err := m.opts.Store.Write(ctx, writes...); errors.Is(err, store.ErrConflict) {
			continue
		} else if err != nil {
			return // the next deleteObsoleteCertificates call retries
		}
		m.logf(errorlog.Notice, "certificate %s: deleted, because it is no longer used and is not valid", id)
	}
}

func isCertificateObsolete(st *store.Store, id string, now time.Time) bool {
	s, _, scheduleErr := scheduleDocument(id).Read(st)
	if s.RenewAt.After(now) { // this saves parsing most certificates
		return false
	}
	o, _, orderErr := orderDocument(id).Read(st)
	current, err := certs.GetCertificate(st, id)
	lastUse := later(s.FailedAt, o.StartedAt)
	if current != nil {
		lastUse = later(lastUse, current.Leaf.NotAfter)
	}
	return errors.Join(scheduleErr, orderErr, err) == nil && now.Sub(lastUse) > day
}

// removeAbandonedDNSRecords removes the records of an order that no leader has resumed, because its certificate was removed from the
// configuration.
func (m *Manager) removeAbandonedDNSRecords(ctx context.Context, cfg *Config, id string) {
	o, revision, _ := orderDocument(id).Read(m.opts.Store) // isCertificateObsolete has read it
	if revision == 0 {
		return
	}
	if is, err := cfg.issuerWithURI(o.IssuerURI); err == nil {
		(&certificateJob{manager: m, conf: &config.ACMECertificate{ID: id}, issuer: is, order: &o}).removeDNSRecords(ctx)
	}
}
