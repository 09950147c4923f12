package admin

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
)

// Certificate describes a TLS server certificate of a node.
type Certificate struct {
	File      string    `json:"file"` // path as written in the configuration, or "managed:ID"
	Names     []string  `json:"names"`
	Issuer    string    `json:"issuer"` // the CA's common name; while pending, the name of the acme_issuer
	NotBefore time.Time `json:"from,omitzero"`
	NotAfter  time.Time `json:"until,omitzero"`
	CertificateState
}

// CertificateState is where a certificate comes from, and how its renewal is going.
type CertificateState struct {
	Source      string    `json:"source,omitempty"`      // SourceFile, SourceACME or SourceAddedManually
	Pending     bool      `json:"pending,omitempty"`     // the certificate is not issued or added yet, so it has no validity period
	Unused      bool      `json:"unused,omitempty"`      // the certificate is stored, but the node's configuration does not use it
	NextRenewal time.Time `json:"next_renewal,omitzero"` // after an error, the time of the retry
	Renewing    bool      `json:"renewal_requested,omitempty"`
	LastError   string    `json:"last_error,omitempty"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
}

// The sources of certificates.
const (
	SourceFile          = "file"
	SourceACME          = "acme"
	SourceAddedManually = "added" // added with "weir cert add"
)

// AddCertificateRequest holds a certificate chain and its unencrypted key, both PEM.
type AddCertificateRequest struct {
	Chain string `json:"chain"`
	Key   string `json:"key"`
}

// ID returns the name by which commands refer to c: the ID of a managed certificate, or else the file.
func (c *Certificate) ID() string { return strings.TrimPrefix(c.File, config.ManagedCertPrefix) }

// certificateOf converts an lb.Certificate to a Certificate. It leaves out the renewal status, which is in the
// replicated store.
func certificateOf(from lb.Certificate) Certificate {
	c := Certificate{File: from.File, Names: []string{}, CertificateState: CertificateState{Source: SourceFile, Pending: from.Leaf == nil, LastError: from.LastError}}
	if id, managed := config.ManagedCertificateID(c.File); managed {
		c.Source = SourceAddedManually
		if isACMEID(id) {
			c.Source = SourceACME
		}
	}
	switch leaf := from.Leaf; {
	case leaf != nil:
		c.Names, c.Issuer, c.NotBefore, c.NotAfter = leafNames(leaf), cmp.Or(leaf.Issuer.CommonName, leaf.Issuer.String()), leaf.NotBefore, leaf.NotAfter
	case from.ACME != nil:
		c.Names, c.Issuer = from.ACME.Names, from.ACME.Issuer.Name
	}
	return c
}

// leafNames returns the DNS names of a certificate, or else its common name, or else its IP addresses.
func leafNames(leaf *x509.Certificate) (names []string) {
	if len(leaf.DNSNames) > 0 {
		return leaf.DNSNames
	}
	if leaf.Subject.CommonName != "" || len(leaf.IPAddresses) == 0 {
		return []string{leaf.Subject.CommonName}
	}
	for _, ip := range leaf.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// describeCertificate converts an lb.Certificate, adding its renewal status from the replicated store and any error
// from installing it on this node.
func (svc *Service) describeCertificate(from lb.Certificate) Certificate {
	c := certificateOf(from)
	if c.Source == SourceFile {
		return c
	}
	status, err := certs.GetStatus(svc.cluster.Store(), c.ID())
	if err != nil {
		status.LastError = err.Error()
	}
	c.NextRenewal, c.LastErrorAt, c.Renewing = status.NextRenewal, status.LastErrorAt, certs.RenewalRequestRevision(svc.cluster.Store(), c.ID()) != 0
	c.LastError = cmp.Or(svc.opts.CertInstaller.LastError(c.ID()), status.LastError)
	return c
}

// ConfiguredCertificates returns the server certificates that this node's configuration names, including pending ones.
func (svc *Service) ConfiguredCertificates() (list []Certificate) {
	for _, c := range svc.balancer.Certificates() {
		list = append(list, svc.describeCertificate(c))
	}
	return list
}

// Certificates returns the configured certificates, followed by the stored ones that the configuration does not name.
func (svc *Service) Certificates() []Certificate {
	svc.opts.CertInstaller.Sync()
	list, configured := append([]Certificate{}, svc.ConfiguredCertificates()...), map[string]bool{}
	for _, c := range list {
		configured[c.File] = true
	}
	for _, id := range certs.IDs(svc.cluster.Store()) {
		stored := lb.Certificate{File: config.ManagedCertPrefix + id}
		if configured[stored.File] {
			continue
		}
		if installed := svc.balancer.ManagedCertificates().Certificate(id); installed != nil {
			stored.Leaf = installed.Leaf
		}
		c := svc.describeCertificate(stored)
		c.Unused, c.NextRenewal = true, time.Time{}
		list = append(list, c)
	}
	return list
}

// fileCertificates returns the certificates loaded from files. They are not replicated, so they can differ between
// nodes.
func (svc *Service) fileCertificates() []Certificate {
	return slices.DeleteFunc(svc.ConfiguredCertificates(), func(c Certificate) bool { return c.Source != SourceFile })
}

// splitServedAndPending separates the certificates that are served from the pending ones.
func splitServedAndPending(list []Certificate) (served, pending []Certificate) {
	for _, c := range list {
		if c.Pending {
			pending = append(pending, c)
		} else {
			served = append(served, c)
		}
	}
	return served, pending
}

// isACMEID reports whether id has the form that package config gives ACME certificates: it ends in a hyphen and 8
// hexadecimal digits.
func isACMEID(id string) bool {
	i := strings.LastIndexByte(id, '-')
	return i >= 0 && len(id)-i == 9 && strings.Trim(id[i+1:], "0123456789abcdef") == ""
}

// AddCertificate stores a certificate for all nodes, replacing any with the same name.
func (svc *Service) AddCertificate(ctx context.Context, w WriteOptions, name string, r AddCertificateRequest) (Result, error) {
	if err := config.CheckManagedCertName(name); err != nil {
		return Result{}, Errorf(BadRequest, "%v", err)
	}
	if isACMEID(name) {
		return Result{}, Errorf(BadRequest, "invalid certificate name %q: names that end in a hyphen and 8 hexadecimal digits are reserved for ACME; add a suffix", name)
	}
	if svc.cluster.DataDir() == "" {
		return Result{}, Errorf(BadRequest, `cannot store the certificate: the configuration has no "data" directive, so it would be lost at the next restart`)
	}
	parsed, err := tlsconfig.ParseKeyPair([]byte(r.Chain), []byte(r.Key))
	if err != nil {
		return Result{}, Errorf(BadRequest, "%v", err)
	}
	if err := tlsconfig.CheckValidity("the certificate", parsed.Leaf, time.Now()); err != nil {
		return Result{}, Errorf(BadRequest, "%v; check the file and this node's clock", err)
	}
	write, err := certs.PutCertificate(name, []byte(r.Chain), []byte(r.Key))
	if err != nil {
		return Result{}, Errorf(BadRequest, "%v", err)
	}
	result, err := svc.writeCertificate(ctx, w, name, "added", write)
	if file := config.ManagedCertPrefix + name; err == nil && !svc.usesCertificate(file) {
		result.Note = fmt.Sprintf(`to use it, add "ssl_certificate %s;" to a server and reload`, file)
	}
	return result, err
}

// RemoveCertificate removes a stored certificate from all nodes, unless the configuration of a reachable node names it.
func (svc *Service) RemoveCertificate(ctx context.Context, w WriteOptions, id string) (Result, error) {
	if err := svc.CatchUp(ctx); err != nil {
		return Result{}, err
	}
	list := slices.DeleteFunc(svc.Certificates(), func(c Certificate) bool { return c.Source == SourceFile || c.Pending && !c.Unused })
	i := slices.IndexFunc(list, func(c Certificate) bool { return c.ID() == id })
	if i < 0 {
		return Result{}, certificateNotFound(fmt.Sprintf("no stored certificate is named %q", id), list)
	}
	users := []string{}
	reports, coverage := queryAllWithTimeout(ctx, svc.members(), newNodeQueryFunc(svc, rpcUsesCertificate, list[i].File, func() bool { return svc.usesCertificate(list[i].File) }))
	for j, used := range reports {
		if used {
			users = append(users, coverage.Nodes[j])
		}
	}
	if len(users) > 0 {
		return Result{}, Errorf(Conflict, "certificate %q is in use on %s; remove it from the configuration and reload first", id, strings.Join(users, ", "))
	}
	return svc.writeCertificate(ctx, w, id, "removed", certs.DeleteCertificate(id)...)
}

// rpcUsesCertificate takes "managed:ID" and returns whether the node's configuration names that certificate.
const rpcUsesCertificate = "uses-certificate"

func (svc *Service) usesCertificate(file string) bool {
	return slices.ContainsFunc(svc.balancer.Certificates(), func(c lb.Certificate) bool { return c.File == file })
}

// RenewCertificate asks the ACME client to order a certificate now. name is its ID, or a name that it covers; the
// latter may select several. It does not wait for the order.
func (svc *Service) RenewCertificate(ctx context.Context, w WriteOptions, name string) (Result, error) {
	var ids []string
	var writes []store.Write
	var other *Certificate
	list := svc.ConfiguredCertificates()
	for _, c := range list {
		switch {
		case c.ID() != name && !slices.ContainsFunc(c.Names, func(n string) bool { return ascii.EqualFold(n, name) }):
		case c.Source == SourceACME:
			ids, writes = append(ids, c.ID()), append(writes, certs.RequestRenewal(c.ID()))
		default:
			other = &c
		}
	}
	switch {
	case len(ids) > 0:
		return svc.writeCertificate(ctx, w, strings.Join(ids, ", "), "renewal requested", writes...)
	case other != nil:
		return Result{}, Errorf(BadRequest, "certificate %q is not from an ACME CA; %s", other.ID(), other.renewalAdvice())
	}
	list = slices.DeleteFunc(list, func(c Certificate) bool { return c.Source != SourceACME })
	return Result{}, certificateNotFound(fmt.Sprintf("no ACME certificate has the ID or name %q", name), list)
}

func certificateNotFound(text string, known []Certificate) *Error {
	e := &Error{Code: CertificateNotFound, Text: text}
	for _, c := range known {
		e.Known = append(e.Known, c.ID())
	}
	return e
}

// writeCertificate commits writes to the replicated store, updates this node's installed certificates, and logs what
// was done to certificate id.
func (svc *Service) writeCertificate(ctx context.Context, w WriteOptions, id, what string, writes ...store.Write) (Result, error) {
	limit, cancel := context.WithTimeout(ctx, quorumTimeout)
	defer cancel()
	revision, err := svc.cluster.Store().Write(limit, writes...)
	if err != nil {
		return Result{}, svc.toError(ctx, err, msgNotAccepted)
	}
	svc.opts.CertInstaller.Sync()
	svc.opts.Log.Logf(errorlog.Notice, 0, "certificate %s: %s by %s", id, what, w.Actor)
	return Result{Index: revision}, nil
}

// renewalAdvice returns instructions for the operator on how to replace c.
func (c *Certificate) renewalAdvice() string {
	switch c.Source {
	case SourceACME:
		return fmt.Sprintf(`check "weir cert list" and the error log; after fixing the cause, run "weir cert renew %s"`, c.ID())
	case SourceAddedManually:
		return fmt.Sprintf(`run "weir cert add %s CERTIFICATE KEY" with a valid certificate`, c.ID())
	}
	return "replace the certificate and key files on all nodes; weir loads them once they match"
}

// checkCertificateState adds a health problem if c is not issued or added yet, or if its renewal has failed.
func (o *nodeHealthSnapshot) checkCertificateState(c *Certificate) {
	var f *nodeProblem
	switch {
	case c.Pending && c.Source == SourceAddedManually:
		f = o.addFinding(KindCertificatePending, c.File, fmt.Sprintf("%s is missing", c.File), cmp.Or(c.LastError, "the certificate has not been added, so TLS handshakes fail"))
		f.Severity = Critical
	case c.Pending:
		f = o.addFinding(KindCertificatePending, c.File, c.label()+" has not been issued yet", cmp.Or(c.LastError, "the first ACME order is in progress"))
		if c.LastError != "" {
			f.Severity = Critical
		}
	case c.LastError != "":
		f = o.addFinding(KindCertificateRenewal, c.File, fmt.Sprintf("renewal of %s has failed", c.label()), c.LastError)
	default:
		return
	}
	f.Action = c.renewalAdvice()
}
