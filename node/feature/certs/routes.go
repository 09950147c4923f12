package certs

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
)

// The operations of this feature.
var (
	ListEndpoint = admin.Endpoint[admin.None, List]{
		Method:  "GET",
		Path:    "/certificates",
		Role:    admin.RoleViewer,
		Right:   admin.RightRead,
		Mode:    admin.ReadReplicated,
		Summary: "List the TLS certificates of all nodes, or with local=true of this node",
		Query:   []string{"local"},
	}
	AddEndpoint = admin.Endpoint[AddRequest, admin.Result]{
		Method:  "PUT",
		Path:    "/certificates/{name}",
		Role:    admin.RoleAdmin,
		Right:   admin.RightLocal,
		Action:  "certificate.put",
		Mode:    admin.Write,
		Summary: "Store a certificate and its private key on all nodes",
	}
	RemoveEndpoint = admin.Endpoint[admin.None, admin.Result]{
		Method:  "DELETE",
		Path:    "/certificates/{name}",
		Role:    admin.RoleAdmin,
		Right:   admin.RightManage,
		Action:  "certificate.remove",
		Mode:    admin.Write,
		Summary: "Remove a stored certificate",
	}
	RenewEndpoint = admin.Endpoint[admin.None, admin.Result]{
		Method:  "POST",
		Path:    "/certificates/{name}/renew",
		Role:    admin.RoleAdmin,
		Right:   admin.RightWrite,
		Action:  "certificate.renew",
		Mode:    admin.Write,
		Summary: "Order a new certificate from the ACME CA now",
	}
)

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	env       *admin.Env
	writer    writerAPI
	cluster   clusterAPI
	balancer  balancerAPI
	installer *Installer
	problems  problemCache
	listQuery *admin.Query[admin.None, []Info]
	usesQuery *admin.Query[string, bool] // takes "managed:ID"
}

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env, cluster clusterAPI, balancer balancerAPI, writer writerAPI) *Service {
	svc := &Service{env: env, writer: writer, cluster: cluster, balancer: balancer}
	svc.installer = NewInstaller(cluster.Store(), balancer.ManagedCertificates(), env.Log)
	svc.listQuery = admin.NewQuery(env, "certificates", func(admin.None) []Info { return svc.localCertificates() })
	svc.listQuery.AddPath(env, "certificates")
	svc.usesQuery = admin.NewQuery(env, "uses-certificate", svc.usesCertificate)
	cluster.AddBeforeServingHook(svc.installer.Sync)
	return svc
}

const installerTaskName = "certificate installation"

// StateLoaded implements admin.StateListener. It installs the stored certificates.
func (svc *Service) StateLoaded() { svc.env.Tasks.Do(installerTaskName, svc.installer.Sync) }

// Controllers implements admin.Feature.
func (svc *Service) Controllers() []admin.Controller {
	storePrevious := func(ctx context.Context) { svc.installer.previous.run(ctx, svc.cluster) }
	return []admin.Controller{
		{Name: installerTaskName, Run: svc.installer.Run},
		{Name: "previous certificates", Run: storePrevious, PrimaryOnly: true},
	}
}

// KeepPreviousCertificates lets the active certificate files stand in for the pending ACME certificates of next. It must be called
// before each configuration starts.
func (svc *Service) KeepPreviousCertificates(next *config.Config) {
	svc.installer.previous.keep(next.ACMECertificates, svc.balancer.FileKeyPairs())
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{
		ListEndpoint.Handle(svc.handleList),
		AddEndpoint.Handle(func(r *admin.Request, body AddRequest) (admin.Result, error) {
			return svc.addCertificate(r.Context(), r.Write, r.Params["name"], body)
		}),
		RemoveEndpoint.Handle(func(r *admin.Request, _ admin.None) (admin.Result, error) {
			return svc.removeCertificate(r.Context(), r.Write, r.Params["name"])
		}),
		RenewEndpoint.Handle(func(r *admin.Request, _ admin.None) (admin.Result, error) {
			return svc.renewCertificate(r.Context(), r.Write, r.Params["name"])
		}),
	}
}

// handleList responds with the certificates of this node, or with those of all nodes in the order in which they expire.
func (svc *Service) handleList(r *admin.Request, _ admin.None) (List, error) {
	local, err := r.Params.Bool("local")
	if err != nil {
		return List{}, err
	}
	if local {
		coverage := admin.Coverage{Nodes: []string{svc.env.SelfName()}, Missing: []admin.MissingNode{}}
		list := List{Coverage: coverage, Certificates: svc.localCertificates(), OnDemand: CountOnDemand(svc.cluster.Store())}
		if reason := svc.cluster.SelfCapabilities().Lacks(capability.Current); reason != "" {
			list.Warning = fmt.Sprintf("node %s %s, so this list may be outdated", svc.env.SelfName(), reason)
		}
		return list, nil
	}
	all := []Info{}
	lists, coverage := svc.listQuery.All(r.Context(), svc.env.ServingNodes(), admin.None{})
	for i, list := range lists {
		for _, c := range list {
			c.Node = coverage.Nodes[i]
			all = append(all, c)
		}
	}
	slices.SortStableFunc(all, func(a, b Info) int { return a.NotAfter.Compare(b.NotAfter) })
	return List{Coverage: coverage, Certificates: all, OnDemand: CountOnDemand(svc.cluster.Store())}, nil
}
