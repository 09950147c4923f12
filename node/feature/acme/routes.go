package acme

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/certs"
	"github.com/weir-lb/weir/node/store"
)

// The operations of this feature. Those on all kinds of certificates are in package certs.
var (
	RevokeEndpoint = admin.Endpoint[RevokeRequest, admin.Result]{
		Method:  "POST",
		Path:    "/certificates/{name}/revoke",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Action:  "certificate.revoke",
		Mode:    admin.Write,
		Summary: "Have the ACME CA revoke a certificate, and replace it",
	}
	OnDemandEndpoint = admin.Endpoint[admin.None, OnDemandList]{
		Method:  "GET",
		Path:    "/on-demand-certificates",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.ReadReplicated,
		Summary: "List the on-demand certificates, or with name=NAME one of them",
		Query:   []string{"name"},
	}
	PersistRecordsEndpoint = admin.Endpoint[admin.None, PersistRecordList]{
		Method:  "GET",
		Path:    "/dns-persist-records",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.ReadReplicated,
		Summary: "List the TXT records for the dns-persist-01 challenge",
	}
	LocalCAEndpoint = admin.Endpoint[admin.None, LocalCARoot]{
		Method:  "GET",
		Path:    "/local-ca",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.ReadReplicated,
		Summary: "Get the root certificate of the local CA",
	}
)

// RevokeRequest says why a certificate is revoked.
type RevokeRequest struct {
	Cause string `json:"cause,omitempty"` // such as "key-compromise"; the default is "unspecified"
}

// OnDemandList holds on-demand certificates, sorted by name. One that is not issued yet is pending.
type OnDemandList struct {
	Certificates []certs.Info `json:"certificates"`
}

// PersistRecordList holds the records that the configured certificates need.
type PersistRecordList struct {
	Records []PersistRecord `json:"records"`
	// UnknownIssuers names the issuers that have not offered the challenge yet, so that their records are missing.
	UnknownIssuers []string `json:"unknown_issuers,omitempty"`
}

// LocalCARoot is the root of the local CA.
type LocalCARoot struct {
	Certificate string `json:"certificate"` // PEM
}

// Feature implements admin.Feature.
type Feature struct {
	*Manager
	OnDemand *OnDemand
	Env      *admin.Env
	Writer   writerAPI
	Certs    *certs.Service
}

// Controllers implements admin.Feature.
func (f *Feature) Controllers() []admin.Controller {
	return []admin.Controller{
		{Name: "ACME manager", Run: f.Run, PrimaryOnly: true},
		{Name: "on-demand renewal", Run: f.OnDemand.RunRenewals, PrimaryOnly: true},
	}
}

// Problems implements admin.Feature.
func (f *Feature) Problems() []admin.Problem { return f.OnDemand.Problems() }

// Routes implements admin.Feature.
func (f *Feature) Routes() []admin.Route {
	return []admin.Route{
		RevokeEndpoint.Handle(f.handleRevoke),
		OnDemandEndpoint.Handle(f.handleOnDemandList),
		PersistRecordsEndpoint.Handle(f.handlePersistRecords),
		LocalCAEndpoint.Handle(f.handleLocalCA),
	}
}

var errStarting = admin.Errorf(admin.NotReady, "the node has no configuration yet")

// handleRevoke revokes first and replaces then. In the other order, a failed revocation could not be repeated.
func (f *Feature) handleRevoke(r *admin.Request, body RevokeRequest) (admin.Result, error) {
	cause := cmp.Or(body.Cause, "unspecified")
	reasonCode, ok := revocationCauses[cause]
	if !ok {
		known := strings.Join(slices.Sorted(maps.Keys(revocationCauses)), ", ")
		return admin.Result{}, admin.Errorf(admin.BadRequest, "invalid cause %q, it must be one of %s", cause, known)
	}
	if err := f.Writer.CatchUpForWrite(r.Context()); err != nil {
		return admin.Result{}, err
	}
	if result, done := f.Writer.WriteResult(r.Write.RequestID); done {
		return result, nil
	}
	if f.config.Load() == nil {
		return admin.Result{}, errStarting
	}
	c, err := f.Certs.FindRevocable(r.Params["name"])
	if err != nil {
		return admin.Result{}, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	record, err := certs.RecordRevocation(f.opts.Store, c.ID())
	if err == nil {
		err = f.revoke(ctx, c.ID(), reasonCode)
	}
	if err != nil && !f.opts.Cluster.RunsCommittedConfig() {
		err = fmt.Errorf("this node does not run the current version of the configuration, and may lack its acme_issuer; try another node (%w)", err)
	}
	if err != nil {
		return admin.Result{}, admin.Errorf(admin.CommandFailed, "cannot revoke certificate %q: %v", c.ID(), err)
	}
	writes := []store.Write{certs.RequestRenewal(c.ID())}
	note := `a new certificate is being ordered; "weir cert list" shows the result`
	switch {
	case c.Source == certs.SourceOnDemand:
		writes = certs.DeleteCertificate(c.ID())
		note = "it is removed; the next handshake orders a new one if the name is approved"
	case c.Unused && f.opts.Cluster.RunsCommittedConfig():
		writes = certs.DeleteCertificate(c.ID())
		note = "it is removed, because the configuration does not use it"
	}
	result, err := f.Certs.Commit(context.WithoutCancel(ctx), r.Write, c.ID(), "revoked ("+cause+")", append(writes, record...)...)
	if err != nil {
		return result, admin.Errorf(admin.CodeOf(err), "certificate %q is revoked, but still in use; repeat the command: %v", c.ID(), err)
	}
	result.Note = note
	return result, nil
}

func (f *Feature) handleOnDemandList(r *admin.Request, _ admin.None) (OnDemandList, error) {
	list := OnDemandList{Certificates: []certs.Info{}}
	st := f.opts.Store
	name := strings.TrimPrefix(ascii.ToLower(r.Params["name"]), config.OnDemandIDPrefix)
	names := certs.OnDemandNames(st)
	for _, entry := range st.List(requestKeyPrefix) {
		names = append(names, strings.TrimPrefix(entry.Key, requestKeyPrefix))
	}
	slices.Sort(names)
	for _, n := range slices.Compact(names) {
		if name == "" || n == name {
			list.Certificates = append(list.Certificates, f.Certs.DescribeOnDemand(n))
		}
	}
	if name != "" && len(list.Certificates) == 0 {
		return list, &admin.Error{Code: admin.CertificateNotFound, Text: fmt.Sprintf("no on-demand certificate was ordered for %q", name)}
	}
	return list, nil
}

func (f *Feature) handlePersistRecords(*admin.Request, admin.None) (PersistRecordList, error) {
	cfg := f.config.Load()
	if cfg == nil {
		return PersistRecordList{}, errStarting
	}
	records, unknown, err := cfg.persistRecords(f.opts.Store)
	return PersistRecordList{Records: append([]PersistRecord{}, records...), UnknownIssuers: unknown}, err
}

func (f *Feature) handleLocalCA(*admin.Request, admin.None) (LocalCARoot, error) {
	ca, revision, err := localCADocument.Read(f.opts.Store)
	if err == nil && revision == 0 {
		err = admin.Errorf(admin.CertificateNotFound,
			`there is no local CA yet; it is created for the first server with "ssl_certificate auto" and no public name`)
	}
	return LocalCARoot{Certificate: ca.Certificate}, err
}

// writerAPI is the part of raftwriter.Writer that the feature uses.
type writerAPI interface {
	CatchUpForWrite(ctx context.Context) error
	WriteResult(requestID string) (admin.Result, bool)
}
