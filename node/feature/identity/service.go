package identity

import (
	"context"
	"crypto/tls"
	"errors"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/store"
)

const (
	// retryInterval is how often a node that needs the identity tries to create it.
	retryInterval = 250 * time.Millisecond
	// checkInterval is how often it then checks that the identity is still readable.
	checkInterval = 5 * time.Second
	// handshakeWait is how long a TLS handshake waits for the identity, which a node that has just started may be creating.
	handshakeWait = 2 * time.Second
)

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	env    *admin.Env
	writer writerAPI
	issuer issuer

	needed        atomic.Bool // this node has an API port
	configChanged chan struct{}
	failure       atomic.Pointer[error] // why this node lacks the identity that it needs; nil if it does not
}

// New returns the Service of a node.
func New(env *admin.Env, documents *store.Store, writer writerAPI) *Service {
	svc := &Service{env: env, writer: writer, configChanged: make(chan struct{}, 1)}
	svc.issuer.store = documents
	if name, err := os.Hostname(); err == nil {
		svc.issuer.hostNames = append(svc.issuer.hostNames, name)
	}
	if conf := env.Cluster.Config(); conf != nil {
		svc.issuer.hostNames = append(svc.issuer.hostNames, conf.Node)
	}
	return svc
}

// Certificate returns the chain [leaf, CA] for a client that has connected to local and asks for serverName, which may be empty.
func (svc *Service) Certificate(ctx context.Context, local netip.Addr, serverName string) (*tls.Certificate, error) {
	names := svc.issuer.namesFor(local, serverName)
	ctx, cancel := context.WithTimeout(ctx, handshakeWait)
	defer cancel()
	for {
		changed := svc.issuer.store.Changed()
		chain, err := svc.issuer.certificate(names)
		if !errors.Is(err, errNoIdentity) {
			return chain, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, err
		}
	}
}

func (svc *Service) checkCanStore() error {
	if svc.env.DataDir() == "" {
		return admin.Errorf(admin.BadRequest, `this node has no identity: the configuration has no "data" directive to store one`)
	}
	if err := svc.issuer.store.CheckNodeVersions(); err != nil {
		return admin.Errorf(admin.NodeVersionsTooOld, "cannot store the cluster's identity: %v", err)
	}
	return nil
}

// readOrCreate returns the identity, and creates it if the cluster has none. Only that needs a quorum.
func (svc *Service) readOrCreate(ctx context.Context) (stored, error) {
	if err := svc.checkCanStore(); err != nil {
		return stored{}, err
	}
	limit, cancel := context.WithTimeout(ctx, admin.QuorumTimeout)
	defer cancel()
	identity, err := createOnce(limit, svc.issuer.store)
	return identity, svc.writer.RaftError(ctx, err, "the cluster's identity was not created")
}

func createOnce(ctx context.Context, s *store.Store) (stored, error) {
	return document.Update(ctx, s, func(identity *stored) (_ []store.Write, err error) {
		if identity.Certificate != nil {
			return nil, store.ErrUnchanged
		}
		*identity, err = generate()
		return nil, err
	})
}

// ConfigChanged implements admin.ConfigListener.
func (svc *Service) ConfigChanged(cfg *config.Config) {
	svc.needed.Store(len(cfg.APIListens) > 0)
	select {
	case svc.configChanged <- struct{}{}:
	default:
	}
}

// Controllers implements admin.Feature.
func (svc *Service) Controllers() []admin.Controller {
	return []admin.Controller{{Name: "cluster identity", Run: svc.run, PrimaryOnly: true}}
}

// run makes sure that the identity exists while this node has an API port.
func (svc *Service) run(ctx context.Context) {
	defer svc.failure.Store(nil)
	for {
		var again <-chan time.Time
		var failure *error
		if svc.needed.Load() {
			delay := checkInterval
			if _, err := svc.readOrCreate(ctx); err != nil {
				failure = &err
				delay = retryInterval
			}
			again = time.After(delay)
		}
		svc.failure.Store(failure)
		select {
		case <-again:
		case <-svc.configChanged:
		case <-ctx.Done():
			return
		}
	}
}

// KindAPIPortUnusable is the kind of the problem that a node has an API port, but no identity to sign its certificate.
const KindAPIPortUnusable = "api_port_unusable"

var problemKinds = admin.ProblemKinds{
	KindAPIPortUnusable: {
		Severity:  admin.Warning,
		Component: "node",
		Action:    `run "weir cluster identity" on the node; if the identity is damaged, "weir cluster identity rotate" replaces it`,
	},
}

// Problems implements admin.Feature.
func (svc *Service) Problems() []admin.Problem {
	failure := svc.failure.Load()
	if failure == nil {
		return nil
	}
	name := svc.env.SelfName()
	return []admin.Problem{problemKinds.New(KindAPIPortUnusable, name, "the API port of "+name+" has no certificate", (*failure).Error())}
}

// AdjustRestore implements store.RestoreAdjuster.
func (svc *Service) AdjustRestore(plan *store.Import) (warnings []string, err error) {
	return adjustRestore(svc.issuer.store, plan)
}
