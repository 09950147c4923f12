package certs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

// AddRequest holds a certificate chain and its unencrypted key, both PEM.
type AddRequest struct {
	Chain string `json:"chain"`
	Key   string `json:"key"`
}

// addCertificate stores a certificate for all nodes, replacing any with the same name.
func (svc *Service) addCertificate(ctx context.Context, w admin.WriteOptions, name string, r AddRequest) (admin.Result, error) {
	if err := config.CheckManagedCertName(name); err != nil {
		return admin.Result{}, admin.Errorf(admin.BadRequest, "%v", err)
	}
	if isACMEID(name) {
		return admin.Result{}, admin.Errorf(admin.BadRequest,
			"invalid certificate name %q: names that end in a hyphen and 8 hexadecimal digits are reserved for ACME; add a suffix", name)
	}
	if svc.env.DataDir() == "" {
		return admin.Result{}, admin.Errorf(admin.BadRequest,
			`cannot store the certificate: the configuration has no "data" directive, so it would be lost at the next restart`)
	}
	parsed, err := tlsconfig.ParseKeyPair([]byte(r.Chain), []byte(r.Key))
	if err != nil {
		return admin.Result{}, admin.Errorf(admin.BadRequest, "%v", err)
	}
	if err := tlsconfig.CheckValidity("the certificate", parsed.Leaf, time.Now()); err != nil {
		return admin.Result{}, admin.Errorf(admin.BadRequest, "%v; check the file and this node's clock", err)
	}
	write, err := PutCertificate(name, []byte(r.Chain), []byte(r.Key))
	if err != nil {
		return admin.Result{}, admin.Errorf(admin.BadRequest, "%v", err)
	}
	result, err := svc.Commit(ctx, w, name, "added", write)
	if err != nil {
		return result, err
	}
	result.Note = svc.describeNodesBehind(ctx, result.Index)
	if file := config.ManagedCertPrefix + name; svc.cluster.RunsCommittedConfig() && !svc.usesCertificate(file) {
		advice := fmt.Sprintf(`to use it, add "ssl_certificate %s;" to a server and reload`, file)
		result.Note = strings.TrimPrefix(result.Note+"; "+advice, "; ")
	}
	return result, nil
}

// describeNodesBehind returns a note that names the nodes which lack a committed change, or "" if all have it.
func (svc *Service) describeNodesBehind(ctx context.Context, index uint64) string {
	behind := svc.writer.UnconfirmedNodes(ctx, index)
	if len(behind) == 0 {
		return ""
	}
	return admin.NotInEffectNote(behind)
}

// removeCertificate removes a stored certificate from all nodes, unless the configuration of a reachable node names it.
func (svc *Service) removeCertificate(ctx context.Context, w admin.WriteOptions, id string) (admin.Result, error) {
	if err := svc.writer.CatchUp(ctx); err != nil {
		return admin.Result{}, err
	}
	if result, done := svc.writer.WriteResult(w.RequestID); done {
		return result, nil
	}
	list := slices.DeleteFunc(svc.localCertificates(), func(c Info) bool { return c.Source == SourceFile || (c.Pending && !c.Unused) })
	i := slices.IndexFunc(list, func(c Info) bool { return c.ID() == id })
	if onDemand := svc.findOnDemand(id); i < 0 && onDemand != nil {
		return svc.deleteCertificate(ctx, w, onDemand[0].ID())
	}
	if i < 0 {
		return admin.Result{}, certificateNotFound(fmt.Sprintf("no stored certificate is named %q", id), list)
	}
	users := []string{}
	reports, coverage := svc.usesQuery.All(ctx, svc.env.ServingNodes(), list[i].File)
	for j, used := range reports {
		if used {
			users = append(users, coverage.Nodes[j])
		}
	}
	if len(users) > 0 {
		return admin.Result{}, admin.Errorf(admin.Conflict,
			"certificate %q is in use on %s; remove it from the configuration and reload first", id, strings.Join(users, ", "))
	}
	if !svc.cluster.RunsCommittedConfig() {
		return admin.Result{}, svc.errUncommittedConfig(fmt.Sprintf("certificate %q may be in use", id))
	}
	return svc.deleteCertificate(ctx, w, id)
}

func (svc *Service) deleteCertificate(ctx context.Context, w admin.WriteOptions, id string) (admin.Result, error) {
	result, err := svc.Commit(ctx, w, id, "removed", DeleteCertificate(id)...)
	if err == nil {
		result.Note = svc.describeNodesBehind(ctx, result.Index)
	}
	return result, err
}

// errUncommittedConfig refuses to conclude anything from a canary, fallback or outdated configuration.
func (svc *Service) errUncommittedConfig(problem string) error {
	if advice := svc.cluster.PairRecoveryAdvice(); advice != "" {
		return admin.Errorf(admin.Conflict, "%s: node %s has no quorum, so its configuration may be outdated; %s", problem, svc.env.SelfName(), advice)
	}
	return admin.Errorf(admin.Conflict, "%s: node %s does not run the cluster's current configuration; use another node, or wait for the rollout",
		problem, svc.env.SelfName())
}

// usesCertificate reports whether this node's configuration names the certificate "managed:ID".
func (svc *Service) usesCertificate(file string) bool {
	return slices.ContainsFunc(svc.balancer.Certificates(), func(c lb.Certificate) bool { return c.File == file })
}

// renewCertificate asks the ACME client to order a certificate now. name is its ID, or a name that it covers; the
// latter may select several. It does not wait for the order.
func (svc *Service) renewCertificate(ctx context.Context, w admin.WriteOptions, name string) (admin.Result, error) {
	var ids []string
	var writes []store.Write
	var other *Info
	list := svc.ConfiguredCertificates()
	if cfg := svc.balancer.Config(); cfg != nil && len(cfg.OnDemand) > 0 {
		list = append(list, svc.findOnDemand(name)...)
	}
	for _, c := range list {
		switch {
		case !c.hasName(name):
		case c.isAutomatic():
			ids = append(ids, c.ID())
			writes = append(writes, RequestRenewal(c.ID()))
		default:
			other = &c
		}
	}
	switch {
	case len(ids) > 0:
		return svc.Commit(ctx, w, strings.Join(ids, ", "), "renewal requested", writes...)
	case !svc.cluster.RunsCommittedConfig():
		return admin.Result{}, svc.errUncommittedConfig(fmt.Sprintf("cannot find certificate %q", name))
	case other != nil:
		return admin.Result{}, admin.Errorf(admin.BadRequest, "certificate %q is not from an ACME CA; %s", other.ID(), other.renewalAdvice())
	}
	list = slices.DeleteFunc(list, func(c Info) bool { return !c.isAutomatic() })
	return admin.Result{}, certificateNotFound(fmt.Sprintf("no ACME certificate has the ID or name %q", name), list)
}

// FindRevocable returns the one stored certificate from an ACME CA that has nameOrID as its ID or as one of its names.
func (svc *Service) FindRevocable(nameOrID string) (Info, error) {
	issued := slices.DeleteFunc(append(svc.localCertificates(), svc.findOnDemand(nameOrID)...), func(c Info) bool { return c.Pending })
	var found, revocable []Info
	var other *Info
	for _, c := range issued {
		isFromCA := c.Source == SourceACME || c.Source == SourceOnDemand
		if isFromCA {
			revocable = append(revocable, c)
		}
		switch {
		case !c.hasName(nameOrID):
		case isFromCA:
			found = append(found, c)
		default:
			other = &c
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return Info{}, admin.Errorf(admin.BadRequest, "several certificates have the name %q; give one of the IDs %s",
			nameOrID, strings.Join(idsOf(found), ", "))
	case other != nil:
		return Info{}, admin.Errorf(admin.BadRequest, "certificate %q was not ordered from an ACME CA, so weir cannot revoke it", other.ID())
	}
	return Info{}, certificateNotFound(fmt.Sprintf("no issued ACME certificate has the ID or name %q", nameOrID), revocable)
}

func certificateNotFound(text string, known []Info) *admin.Error {
	return &admin.Error{Code: admin.CertificateNotFound, Text: text, Known: idsOf(known)}
}

func idsOf(list []Info) (ids []string) {
	for _, c := range list {
		ids = append(ids, c.ID())
	}
	return ids
}

// Commit commits writes to the replicated store, updates this node's installed certificates, and logs what
// was done to certificate id.
func (svc *Service) Commit(ctx context.Context, w admin.WriteOptions, id, what string, writes ...store.Write) (admin.Result, error) {
	limit, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	revision, err := svc.cluster.Store().WriteOnce(limit, w.RequestID, writes...)
	if err != nil {
		return admin.Result{}, svc.writer.WriteError(ctx, err)
	}
	svc.installer.Sync()
	svc.env.Log.Logf(errorlog.Notice, 0, "certificate %s: %s by %s", id, what, w.Actor)
	return admin.Result{Index: revision}, nil
}
