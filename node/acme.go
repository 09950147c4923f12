package node

import (
	"github.com/weir-lb/weir/api"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/feature/acme"
)

// acmeClient connects the balancer to the ACME client. Its manager and responder are nil in a dry run, which has no
// cluster.
type acmeClient struct {
	host      host.Host
	readFile  func(name string) ([]byte, error)
	manager   *acme.Manager
	responder *acme.Responder
}

// newACMEFeature returns the ACME client, connected to the cluster, which must not be open yet, and to the balancer.
func (n *Node) newACMEFeature(a *api.Admin, plane *dataPlane) *acme.Feature {
	responder := acme.NewResponder(n.cluster.Store())
	manager := acme.NewManager(acme.Options{
		Store:           n.cluster.Store(),
		Responder:       responder,
		Cluster:         acmeCluster{n.cluster, a.Env},
		Log:             n.logger.errorLogger(),
		UserAgent:       "weir/" + n.opts.Version,
		Keyval:          plane.keyvalValue,
		Tasks:           n.tasks,
		Audit:           a.Env.Audit,
		ClientPortsOpen: func() bool { return plane.Readiness() != lb.Starting },

		HasJoiningReplicas: func() bool { return n.cluster.IsReplica() && n.cluster.Raft().NumJoining() > 0 },
	})
	plane.acme.manager = manager
	plane.acme.responder = responder
	plane.ManagedCertificates().SetACMEChallengeCertFunc(responder.TLSALPN01Certificate)
	n.failover.SetTXTSource(responder.DNS01TXTValues)
	n.cluster.HandleMembersOnly(acme.ConfirmChallengesRPC, manager.HandleConfirmChallenges)
	n.cluster.HandleMembersOnly(acme.OpenChallengesRPC, manager.HandleOpenChallenges)
	onDemand := acme.NewOnDemand(manager, plane.ManagedCertificates().ParseKeyPair)
	plane.ManagedCertificates().SetOnDemandSource(onDemand)
	return &acme.Feature{Manager: manager, OnDemand: onDemand, Env: a.Env, Writer: a.Writer, Certs: plane.certs}
}

// keyvalValue implements acme.KeyvalLookup.
func (d *dataPlane) keyvalValue(zone, key string) string {
	z := d.Keyvals()[zone]
	if z == nil {
		return ""
	}
	entry, _ := z.Get(key)
	return entry.Value
}

// respondToChallenge returns the response to an ACME HTTP-01 challenge token, or nil.
func (a *acmeClient) respondToChallenge(token []byte) []byte {
	if a.responder == nil {
		return nil
	}
	return a.responder.HTTP01Response(token)
}

// prepare loads the files named by cfg's ACME issuers. Call activate once the balancer is serving with cfg.
func (a *acmeClient) prepare(cfg *config.Config) (activate func(), err error) {
	conf, err := acme.NewConfig(a.host, cfg, a.readFile)
	return func() {
		if a.manager != nil {
			a.manager.SetConfig(conf)
		}
	}, err
}

// acmeCluster implements acme.Cluster.
type acmeCluster struct {
	*cluster.Cluster
	env *admin.Env
}

// OtherNodes implements acme.Cluster.
func (c acmeCluster) OtherNodes() (peers []acme.Peer) {
	if c.Config() == nil {
		return nil
	}
	for _, n := range c.env.ServingNodes() {
		if !n.Self {
			peers = append(peers, acme.Peer{ID: n.ID, Name: n.DisplayName(), Capabilities: n.Capabilities})
		}
	}
	return peers
}
