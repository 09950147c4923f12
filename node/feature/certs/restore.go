package certs

import (
	"crypto/x509"
	"fmt"
	"time"

	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// AdjustRestore implements store.RestoreAdjuster.
func (svc *Service) AdjustRestore(plan *store.Import) (warnings []string, err error) {
	revoked, err := skipRevokedCertificates(svc.cluster.Store(), plan)
	if err != nil {
		return nil, err
	}
	kept, err := keepLaterCertificates(svc.cluster.Store(), plan, time.Now())
	return append(revoked, kept...), err
}

// keepLaterCertificates removes from plan the certificates that would replace a valid, later one.
func keepLaterCertificates(s *store.Store, plan *store.Import, now time.Time) (warnings []string, err error) {
	for _, id := range IDs(s) {
		document := keyPairDocument(id)
		data, revision, _ := plan.Get(document.Key)
		current, _ := GetCertificate(s, id) // the backup may repair an unreadable certificate
		if revision == 0 || current == nil || !isValidAt(current.Leaf, now) {
			continue
		}
		saved, err := document.Decode(data)
		if err != nil {
			return nil, err
		}
		parsed, err := tlsconfig.ParseKeyPair([]byte(saved.Chain), []byte(saved.Key))
		if err != nil {
			return nil, fmt.Errorf("certificate %q of the backup: %w", id, err)
		}
		if current.Leaf.Equal(parsed.Leaf) {
			plan.Skip(document.Key)
		} else if !isValidAt(parsed.Leaf, now) || !isLater(parsed.Leaf, current.Leaf) {
			plan.Skip(document.Key)
			warnings = append(warnings, fmt.Sprintf("certificate %q was kept: it is valid until %s, and the backup's is older or not valid",
				id, admin.FormatUTC(current.Leaf.NotAfter)))
		}
	}
	return warnings, nil
}

func isValidAt(leaf *x509.Certificate, now time.Time) bool {
	return !now.Before(leaf.NotBefore) && now.Before(leaf.NotAfter)
}

// isLater reports whether a was issued after b or, if in the same second, expires after it.
func isLater(a, b *x509.Certificate) bool {
	if a.NotBefore.Equal(b.NotBefore) {
		return a.NotAfter.After(b.NotAfter)
	}
	return a.NotBefore.After(b.NotBefore)
}

// IsRestored reports whether plan stores the certificate with the given ID.
func IsRestored(plan *store.Import, id string) bool {
	_, revision, _ := plan.Get(keyPairDocumentPrefix + id)
	return revision != 0
}
