package node

import (
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/apiport"
	"github.com/weir-lb/weir/node/feature/identity"
)

// openAPIPort opens the sockets of api_listen, or takes them over from the old process of an upgrade. Connections wait until
// serveAPIPort is called.
func (n *Node) openAPIPort() error {
	if n.admin == nil {
		return nil
	}
	n.apiPort = apiport.New(apiport.Options{
		Table:        n.admin.Table,
		Authenticate: n.admin.Env.Authenticate,
		Certificate:  admin.FeaturesOf[*identity.Service](n.admin.Env)[0].Certificate,
		Bind:         n.privsep.Bind,
		Log:          n.logger.errorLogger(),
		Tasks:        n.tasks,
		Host:         n.opts.Host,
	})
	n.onStop("cannot close the API port", n.apiPort.Close)
	if err := n.apiPort.Inherit(n.oldProcessAPISockets); err != nil {
		return err
	}
	change, err := n.apiPort.Prepare(n.cfg.APIListens)
	if err != nil {
		return err
	}
	change.Commit()
	return nil
}

// serveAPIPort starts accepting on the sockets of api_listen.
func (n *Node) serveAPIPort() {
	if n.apiPort != nil {
		n.alertOnError("cannot serve the API port", n.apiPort.Serve())
	}
}

// APISockets implements upgrade.Node.
func (l *mainLoop) APISockets() []*os.File { return l.apiPort.Files() }

// generationWithAPIPort is a Generation that also changes the sockets of api_listen.
type generationWithAPIPort struct {
	Generation
	change *apiport.Change
}

// Start implements Generation.
func (g generationWithAPIPort) Start() (retired <-chan struct{}) {
	g.change.Commit()
	return g.Generation.Start()
}

// Discard implements Generation.
func (g generationWithAPIPort) Discard() {
	g.change.Discard()
	g.Generation.Discard()
}

// prepareGeneration builds a reloaded configuration and opens its new sockets. On error nothing has changed.
func (n *Node) prepareGeneration(cfg *config.Config) (Generation, error) {
	generation, err := n.balancer.Prepare(cfg)
	if err != nil || n.apiPort == nil {
		return generation, err
	}
	change, err := n.apiPort.Prepare(cfg.APIListens)
	if err != nil {
		generation.Discard()
		return nil, err
	}
	return generationWithAPIPort{generation, change}, nil
}
