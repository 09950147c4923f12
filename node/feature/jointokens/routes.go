// Package jointokens manages the single-use tokens with which a machine obtains the cluster secret.
//
//	routes.go    the operations
//	registry.go  the replicated records of the tokens
//	redeem.go    the member's side of "weir cluster join"; package setup has the other
package jointokens

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/feature/tokens"
	"github.com/weir-lb/weir/node/setup"
	"github.com/weir-lb/weir/node/transport"
)

// The operations of this feature.
var (
	CreateEndpoint = admin.Endpoint[CreateRequest, Created]{
		Method:  "POST",
		Path:    "/cluster/join-tokens",
		Role:    admin.RoleAdmin,
		Right:   admin.RightLocal,
		Action:  "join_token.create",
		Mode:    admin.Write,
		Summary: "Create a single-use join token",
	}
	ListEndpoint = admin.Endpoint[admin.None, []Token]{
		Method:  "GET",
		Path:    "/cluster/join-tokens",
		Role:    admin.RoleAdmin,
		Right:   admin.RightLocal,
		Mode:    admin.ReadReplicated,
		Summary: "List the single-use join tokens, without their keys",
	}
	RevokeEndpoint = admin.Endpoint[admin.None, admin.Result]{
		Method:  "DELETE",
		Path:    "/cluster/join-tokens/{id}",
		Role:    admin.RoleAdmin,
		Right:   admin.RightLocal,
		Action:  "join_token.revoke",
		Mode:    admin.Write,
		Summary: "Revoke a single-use join token",
	}
	// RecordExportEndpoint exists for its Action. The command reads the secret from its file, so that it needs no running node.
	RecordExportEndpoint = admin.Endpoint[admin.None, admin.None]{
		Method:  "POST",
		Path:    "/cluster/token-exports",
		Role:    admin.RoleLocal,
		Right:   admin.RightLocal,
		Action:  "cluster_secret.export",
		Summary: "Record in the audit log that the caller prints a join token with the cluster secret",
	}
)

// CreateRequest asks for a single-use join token.
type CreateRequest struct {
	Expires string `json:"expires"` // the lifetime; see tokens.ParseLifetime
}

// Created is a new token. Its text is never shown again.
type Created struct {
	ID      string    `json:"id"`
	Text    string    `json:"token"`
	Expires time.Time `json:"expires"`
}

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	writer   writerAPI
	cluster  clusterAPI
	registry *registry
	config   atomic.Pointer[config.Config]

	handshakeFailures errorlog.Throttle
}

// New returns the Service of a node whose cluster is not open yet. cfg is the configuration that it has started with.
func New(env *admin.Env, cluster clusterAPI, writer writerAPI, cfg *config.Config) *Service {
	svc := &Service{env: env, writer: writer, cluster: cluster}
	svc.config.Store(cfg)
	svc.registry = &registry{store: cluster.Store(), generation: svc.generation}
	cluster.HandleJoin(svc)
	return svc
}

// ConfigChanged implements admin.ConfigListener.
func (svc *Service) ConfigChanged(cfg *config.Config) { svc.config.Store(cfg) }

func (svc *Service) generation() generation {
	return generation{CAKey: svc.cluster.ActiveSecret().CAPublicKey(), Epoch: svc.cluster.State().Cluster().Epoch}
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	routes := []admin.Route{
		CreateEndpoint.Handle(svc.handleCreate),
		ListEndpoint.Handle(func(*admin.Request, admin.None) ([]Token, error) { return svc.registry.list() }),
		RevokeEndpoint.Handle(svc.handleRevoke),
		RecordExportEndpoint.Handle(func(*admin.Request, admin.None) (admin.None, error) { return admin.None{}, nil }),
	}
	if err := svc.env.RequireCluster(); err != nil {
		for i := range routes[:3] { // the configuration file may already have a cluster block, and its secret can be exported
			routes[i] = routes[i].Unavailable(err)
		}
	}
	return routes
}

func (svc *Service) handleCreate(r *admin.Request, body CreateRequest) (Created, error) {
	lifetime, err := tokens.ParseLifetime(body.Expires)
	if err != nil || lifetime == 0 || lifetime > MaxLifetime {
		return Created{}, admin.Errorf(admin.BadRequest, "invalid lifetime %.40q of a join token: use a time from 1s to 7 days, such as 1h", body.Expires)
	}
	if svc.cluster.Config() != nil && svc.cluster.Config().Witness {
		return Created{}, admin.Errorf(admin.Conflict, "%v", setup.ErrTokenFromWitness)
	}
	if err := svc.prepareWrite(r); err != nil {
		return Created{}, err
	}
	now := time.Now().UTC()
	expires := now.Add(lifetime).Round(time.Second)
	current := svc.generation()
	cfg := *svc.config.Load()
	cfg.Cluster = svc.cluster.Config() // a reload does not apply the cluster block
	token := setup.NewSingleUseToken(&cfg, svc.seeds(), current.CAKey, expires)
	r.Target = token.ID()
	r.Details = "expires " + admin.FormatUTC(expires)
	err = svc.registry.add(r.Context(), record{
		Token:      Token{ID: token.ID(), CreatedBy: cmp.Or(r.Caller.Name, r.Actor), Created: now.Truncate(time.Second), Expires: expires},
		generation: current,
		Hash:       transport.JoinKeyHash(token.PublicKey()),
		RequestID:  r.Write.RequestID,
	})
	if err != nil {
		return Created{}, svc.writeError(r, err)
	}
	return Created{ID: token.ID(), Text: token.Encode(), Expires: expires}, nil
}

// seeds returns the gossip addresses of the members: this node's, then those of the nodes that follow the log, then the others.
// It omits witnesses, which cannot tell a new node the settings of the others.
func (svc *Service) seeds() []string {
	capable, others := svc.env.NodesWith(capability.Member | capability.FollowsLog)
	seeds := []string{svc.cluster.Config().Listen.String()}
	for _, n := range slices.Concat(capable, others) {
		if n.Addr != "" && !n.Self && !n.Witness {
			seeds = append(seeds, n.Addr)
		}
	}
	return seeds
}

func (svc *Service) handleRevoke(r *admin.Request, _ admin.None) (admin.Result, error) {
	if !IsID(r.Params["id"]) {
		r.Target = "(invalid ID)" // it may be the token itself
	}
	if err := svc.prepareWrite(r); err != nil {
		return admin.Result{}, err
	}
	token, err := svc.registry.revoke(r.Context(), r.Params["id"])
	if err != nil {
		return admin.Result{}, svc.writeError(r, err)
	}
	result := admin.Result{Index: svc.writer.AppliedIndex()}
	if token.Node != "" {
		result.Note = "node " + token.Node + " has already used the token, and keeps the cluster secret"
	}
	return result, nil
}

// prepareWrite waits until this node has the current state, and returns an error if it cannot store tokens.
func (svc *Service) prepareWrite(r *admin.Request) error {
	if err := svc.writer.AwaitLeader(r.Context(), r.Write.LeaderWaitTimeout); err != nil {
		return svc.writeError(r, err)
	}
	if err := svc.cluster.Store().CheckNodeVersions(); err != nil {
		return admin.Errorf(admin.NodeVersionsTooOld, "cannot store single-use join tokens: %v", err)
	}
	return nil
}

// writeError converts an error of the store. An unknown outcome gets the ID with which the caller can repeat the request.
func (svc *Service) writeError(r *admin.Request, err error) error {
	err = svc.writer.WriteError(context.WithoutCancel(r.Context()), err)
	if admin.CodeOf(err) == admin.OutcomeUnknown {
		admin.AsError(err).RequestID = r.Write.RequestID
	}
	return err
}
