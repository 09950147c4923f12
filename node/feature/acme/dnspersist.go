package acme

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mholt/acmez/v3/acme"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/node/store"
)

// With dns-persist-01, the operator creates one TXT record that names the CA and the account, and serves every order.

// PersistRecord is a TXT record for the dns-persist-01 challenge.
type PersistRecord struct {
	Name  string `json:"name"` // with a trailing dot
	Value string `json:"value"`
}

// String returns the record as a line of a zone file.
func (r PersistRecord) String() string {
	const maxStringLen = 255 // of one string in a TXT record
	line := r.Name + " TXT"
	for part := range slices.Chunk([]byte(r.Value), maxStringLen) {
		line += fmt.Sprintf(" %q", part)
	}
	return line
}

// newPersistRecord returns the record that validates name in an order for allNames. A name and its wildcard share one.
func newPersistRecord(name string, allNames []string, accountURL, issuerDomain string) PersistRecord {
	base := strings.TrimPrefix(name, "*.")
	c := acme.Challenge{Identifier: identifierOf(base)}
	return PersistRecord{
		Name:  c.DNSPersist01TXTRecordName() + ".",
		Value: c.DNSPersist01TXTRecordValue(acme.Account{Location: accountURL}, issuerDomain, slices.Contains(allNames, "*."+base)),
	}
}

// authorizesAccount reports whether the value of a TXT record lets one of the issuers validate a name for the account.
func authorizesAccount(value string, issuerDomains []string, accountURL string, isWildcard bool) bool {
	parts := strings.Split(value, ";")
	params := map[string]string{}
	for _, part := range parts[1:] {
		tag, value, _ := strings.Cut(part, "=")
		params[ascii.ToLower(strings.TrimSpace(tag))] = strings.TrimSpace(value)
	}
	if isWildcard && !ascii.EqualFold(params["policy"], "wildcard") {
		return false
	}
	domain := ascii.ToLower(strings.TrimSuffix(strings.TrimSpace(parts[0]), "."))
	return slices.Contains(issuerDomains, domain) && params["accounturi"] == accountURL
}

// checkPersistRecords takes dns-persist-01 from the validations whose record is missing. The CA would count them as failures.
func (j *certificateJob) checkPersistRecords(ctx context.Context, s *caSession, validations []*validation) error {
	checker := s.dnsEnv.NewChecker()
	for _, v := range validations {
		i := slices.IndexFunc(v.candidates, func(c acme.Challenge) bool { return c.Type == config.ChallengeDNSPersist01 })
		if i < 0 || len(v.candidates[i].IssuerDomainNames) == 0 {
			continue
		}
		domains := v.candidates[i].IssuerDomainNames
		if err := s.storeIssuerDomain(ctx, j.store, domains); err != nil {
			return err
		}
		record := newPersistRecord(v.name(), j.conf.Names, s.account.Location, domains[0])
		err := checker.Check(ctx, record.Name, func(value string) bool {
			return authorizesAccount(value, domains, s.account.Location, v.authz.Wildcard)
		})
		if err == nil {
			continue
		}
		if err := j.skipChallenge(v, config.ChallengeDNSPersist01, fmt.Errorf("%w; create this record: %v", err, record)); err != nil {
			return err
		}
	}
	return nil
}

// storeIssuerDomain keeps one of the names by which the CA recognizes itself in a record. Only its challenges list them.
func (s *caSession) storeIssuerDomain(ctx context.Context, st *store.Store, domains []string) error {
	return s.withAccount(ctx, st, func(a *storedAccount) error {
		if a.IssuerDomain == domains[0] {
			return nil
		}
		a.IssuerDomain = domains[0]
		return a.save(ctx)
	})
}

// persistRecords returns the records for all configured certificates, and the issuers whose records are not known yet.
func (c *Config) persistRecords(st *store.Store) (records []PersistRecord, unknown []string, err error) {
	for _, conf := range c.source.ACMEIssuers() {
		var names []string
		for _, cert := range c.source.ACMECertificates {
			if cert.Issuer == conf || cert.Issuer.Fallback == conf {
				names = append(names, cert.Names...)
			}
		}
		names = slices.DeleteFunc(names, func(name string) bool {
			return !slices.Contains(conf.ChallengesFor(name), config.ChallengeDNSPersist01)
		})
		if len(names) == 0 {
			continue
		}
		a, _, err := accountDocument(c.issuers[conf].accountDocumentKey()).Read(st)
		if err != nil {
			return nil, nil, err
		}
		if a.IssuerDomain == "" {
			unknown = append(unknown, conf.Name)
			continue
		}
		for _, name := range names {
			records = append(records, newPersistRecord(name, names, a.URL, a.IssuerDomain))
		}
	}
	slices.SortFunc(records, func(a, b PersistRecord) int { return strings.Compare(a.Name+a.Value, b.Name+b.Value) })
	return slices.Compact(records), unknown, nil
}
