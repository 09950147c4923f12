package node

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/ingress"
	"github.com/weir-lb/weir/node/ingress/ingresscontroller"
	"github.com/weir-lb/weir/node/process/privsep"
)

// ingressSource serves the http and stream blocks that the Ingress controller has generated, or those of the local file until it has
// listed all objects. It implements configSource.
type ingressSource struct{}

func (ingressSource) String() string { return "the Ingresses" }

func (ingressSource) open(*Node) error { return nil }

func (ingressSource) load(n *Node, local *config.Config) (loadedConfig, error) {
	if n.ingress == nil || n.ingress.Config() == nil {
		return loadedConfig{cfg: local}, nil
	}
	cfg, err := config.LoadGenerated(local, n.ingress.Config())
	if err != nil {
		return loadedConfig{}, err
	}
	// These would be logged for every Ingress at every reload. The controller logs what matters, once.
	cfg.Notes = nil
	cfg.Warnings = nil
	return loadedConfig{cfg: cfg}, nil
}

func (ingressSource) check(local *config.Config, _ *nodeLogger) (*config.Config, error) {
	return local, nil
}

// ingressFeatures returns the Ingress controller, if the node is one.
func (n *Node) ingressFeatures(plane *dataPlane) []admin.Feature {
	if n.opts.Ingress == nil {
		return nil
	}
	plane.RestrictOCSPResponders(ingress.IsAllowedDestination)
	n.ingress = ingresscontroller.New(*n.opts.Ingress, ingresscontroller.Node{
		Reload:       n.reloadFromSource,
		Certificates: plane.ManagedCertificates(),
		Log:          n.logger.errorLogger(),
		Tasks:        n.tasks,
		Traffic:      plane,
		Version:      n.opts.Version,
	})
	n.pools.SetLocalProvider(ingress.ProviderName, n.ingress.Endpoints())
	if n.cluster.Config() == nil {
		return []admin.Feature{n.ingress}
	}
	replica := ingresscontroller.NewReplica(n.ingress, n.cluster, n.failover.Refresh, n.quitForRestart)
	n.failover.SetReplica(replica)
	return []admin.Feature{n.ingress, replica}
}

// prepareIngressReplica does what an Ingress controller needs before the data directory is opened.
func (n *Node) prepareIngressReplica() error {
	if n.opts.Ingress == nil {
		return nil
	}
	n.opts.Ingress.Host = n.opts.Host
	n.opts.Ingress.API.SetHost(n.opts.Host)
	if n.account != nil {
		n.opts.Ingress.API.SetPrivilegedReader(n.privsep.ReadFile)
		if err := n.account.ShareDir(n.opts.Ingress.RunDir); err != nil { // the generated blocks keep their files there
			return err
		}
	}
	return ingresscontroller.PrepareReplica(n.opts.Ingress, n.logger.errorLogger())
}

// ingressExtras returns what an Ingress controller needs besides its local configuration: the credentials for the API server, and the
// logs and ports of the generated blocks. A ConfigMap can add any TCP or UDP port.
func (o *Options) ingressExtras() privsep.Extras {
	if o.Ingress == nil {
		return privsep.Extras{}
	}
	files := []config.NamedFile{{Path: "/dev/stdout", Use: config.FileLog}, {Path: "/dev/stderr", Use: config.FileLog}}
	for _, path := range o.Ingress.API.Files() {
		files = append(files, config.NamedFile{Path: path, Use: config.FileInput})
	}
	return privsep.Extras{Files: files, AnyPort: true}
}

// quitForRestart shuts the node down gracefully. Kubernetes then restarts its container.
func (n *Node) quitForRestart() {
	select {
	case n.controlCommands <- Command{Kind: Quit, Cause: "the replica needs a new identity"}:
	case <-n.shutdownStarted:
	}
}
