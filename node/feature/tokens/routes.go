package tokens

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/store"
	"github.com/weir-lb/weir/node/transport"
)

// The operations of this feature.
var (
	ListEndpoint = admin.Endpoint[admin.None, []Info]{
		Method:  "GET",
		Path:    "/tokens",
		Role:    admin.RoleAdmin,
		Right:   admin.RightLocal,
		Mode:    admin.ReadReplicated,
		Summary: "List the API tokens, without their values",
	}
	CreateEndpoint = admin.Endpoint[CreateRequest, CreateResult]{
		Method:  "POST",
		Path:    "/tokens",
		Role:    admin.RoleAdmin,
		Right:   admin.RightLocal,
		Action:  "token.create",
		Mode:    admin.Write,
		Summary: "Create an API token; only this response has its value",
	}
	RevokeEndpoint = admin.Endpoint[admin.None, admin.Result]{
		Method:  "DELETE",
		Path:    "/tokens/{name}",
		Role:    admin.RoleAdmin,
		Right:   admin.RightLocal,
		Action:  "token.revoke",
		Mode:    admin.Write,
		Summary: "Revoke an API token on all nodes",
	}
)

// The RPC methods. Both take a revision of the tokens, in decimal.
const (
	rpcTokens  = "tokens"         // returns a report
	rpcRefresh = "tokens-refresh" // returns whether the node has that revision, after it has tried to get it
)

// confirmTimeout is how long a revocation waits for the nodes to confirm it.
const confirmTimeout = 2 * time.Second

// Service implements the feature. It is safe for concurrent use.
type Service struct {
	admin.BaseFeature
	env      *admin.Env
	writer   writerAPI
	cluster  clusterAPI
	registry *registry
}

// New returns the Service of a node whose cluster is not open yet.
func New(env *admin.Env, cluster clusterAPI, writer writerAPI) *Service {
	svc := &Service{env: env, writer: writer, cluster: cluster}
	followsLog := func() bool { return svc.cluster.SelfCapabilities().Has(capability.FollowsLog) }
	svc.registry = newRegistry(cluster.Store(), followsLog, svc.askOthers)
	svc.handleRPC(rpcTokens, func(ctx context.Context, revision uint64) (any, error) { return svc.registry.report(ctx, revision) })
	svc.handleRPC(rpcRefresh, func(ctx context.Context, revision uint64) (any, error) { return svc.fetch(ctx, revision), nil })
	return svc
}

func (svc *Service) handleRPC(method string, handler func(ctx context.Context, revision uint64) (any, error)) {
	svc.cluster.HandleJSON(method, func(ctx context.Context, body string) (any, error) {
		revision, err := strconv.ParseUint(body, 10, 64)
		if err != nil {
			return nil, err
		}
		return handler(ctx, revision)
	})
}

func (svc *Service) askOthers(ctx context.Context, revision uint64) []report {
	if svc.cluster.Link() == nil {
		return nil
	}
	others := slices.DeleteFunc(svc.env.AliveNodes(), func(n admin.Node) bool { return n.Self })
	reports, _ := admin.Collect(ctx, others, transport.RPCTimeout, func(ctx context.Context, n admin.Node) (response report, err error) {
		err = svc.env.CallNode(ctx, n, rpcTokens, strconv.AppendUint(nil, revision, 10), &response)
		return response, err
	})
	return reports
}

// fetch tries to get a revision of the tokens, and reports whether this node has it.
func (svc *Service) fetch(ctx context.Context, revision uint64) bool {
	if svc.registry.newest().revision < revision {
		svc.registry.refresh(ctx, time.Now())
	}
	return svc.registry.newest().revision >= revision
}

// unconfirmedNodes makes all nodes get a revision of the tokens, and returns those that may lack it.
func (svc *Service) unconfirmedNodes(ctx context.Context, revision uint64) (list []admin.MissingNode) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(svc.env.Nodes(), func(n admin.Node) bool { return n.Stopped })
	responses := transport.QueryAll(nodes, func(n admin.Node) (has bool, err error) {
		if n.Self {
			return svc.fetch(ctx, revision), nil
		}
		err = svc.env.CallNode(ctx, n, rpcRefresh, strconv.AppendUint(nil, revision, 10), &has)
		return has, err
	})
	for i, response := range responses {
		switch {
		case response.Value:
		case !nodes[i].Alive:
			list = append(list, admin.MissingNode{Node: nodes[i].DisplayName(), Reason: "is unreachable"})
		default:
			list = append(list, admin.MissingNode{Node: nodes[i].DisplayName(), Reason: "has not confirmed the change"})
		}
	}
	return list
}

// Authenticate implements admin.Authenticator.
func (svc *Service) Authenticate(ctx context.Context, token string) (name string, role admin.Role, err error) {
	return svc.registry.verify(ctx, token)
}

// ConfirmToken implements admin.TokenConfirmer.
func (svc *Service) ConfirmToken(ctx context.Context, token string) error {
	if err := svc.registry.awaitQuorum(ctx, time.Now().Add(-maxCheckAge)); err != nil {
		return svc.writer.RaftError(ctx, err, `the token may have been revoked, so it has only the role viewer; use another node, or "sudo weir" on this one`)
	}
	_, _, err := svc.registry.lookUp(hashOf(token), true)
	return err
}

// AdjustRestore implements store.RestoreAdjuster.
func (svc *Service) AdjustRestore(plan *store.Import) (warnings []string, err error) {
	return svc.registry.adjustRestore(plan)
}

// RecoveryWarning implements admin.RecoveryWarner.
func (svc *Service) RecoveryWarning() string {
	var names []string
	for _, t := range svc.registry.newest().Tokens {
		if !hasExpired(t.Expires, time.Now()) && !isRevoked(svc.registry.store, &t) {
			names = append(names, t.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	slices.Sort(names)
	return fmt.Sprintf("these API tokens are valid: %s; revoke again any whose revocation this node had not received", strings.Join(names, ", "))
}

// Routes implements admin.Feature.
func (svc *Service) Routes() []admin.Route {
	return []admin.Route{
		ListEndpoint.Handle(svc.handleList),
		CreateEndpoint.HandleDescribed(describeCreate, svc.handleCreate),
		RevokeEndpoint.HandleDescribed(describeRevoke, svc.handleRevoke),
	}
}

func (svc *Service) handleList(r *admin.Request, _ admin.None) ([]Info, error) {
	if r.ResponseHeader.Get(admin.HeaderStale) != "" && svc.registry.refresh(r.Context(), time.Now()) {
		r.ResponseHeader.Del(admin.HeaderStale)
	}
	return svc.registry.list()
}

// auditTarget returns name, unless a token was given in its place.
func auditTarget(name string) string {
	if strings.HasPrefix(strings.TrimSpace(name), admin.TokenPrefix) {
		return "(hidden)"
	}
	return name
}

func describeRevoke(a *admin.Action, p admin.Params, _ admin.None) { a.Target = auditTarget(p["name"]) }

func describeCreate(a *admin.Action, _ admin.Params, q CreateRequest) {
	a.Target = auditTarget(q.Name)
	if q.Role != "" {
		a.Details = "role " + string(q.Role)
	}
}

func (svc *Service) handleCreate(r *admin.Request, q CreateRequest) (result CreateResult, err error) {
	err = svc.write(r, func(ctx context.Context) (err error) {
		result, err = svc.registry.create(ctx, r.Write, q)
		return err
	})
	if err != nil {
		return result, err
	}
	if svc.env.DataDir() == "" {
		result.AddNote(`the configuration has no "data" directive, so the token is lost when weir stops`)
	}
	r.ResponseHeader.Set("Cache-Control", "no-store")
	svc.env.Log.Logf(errorlog.Notice, 0, "token %s: created with the role %s by %s", q.Name, q.Role, r.Actor)
	return result, nil
}

func (svc *Service) handleRevoke(r *admin.Request, _ admin.None) (result admin.Result, err error) {
	name := r.Params["name"]
	if err := CheckName(name); err != nil {
		return result, err
	}
	err = svc.write(r, func(ctx context.Context) (err error) {
		result, err = svc.registry.revoke(ctx, r.Write, name)
		return err
	})
	if err != nil {
		return result, err
	}
	svc.env.Log.Logf(errorlog.Notice, 0, "token %s: revoked by %s", name, r.Actor)
	if behind := svc.unconfirmedNodes(r.Context(), result.Index); len(behind) > 0 {
		result.AddNote(admin.NotInEffectNote(behind))
		result.AddNote("a node that cannot reach the others may still accept the token, with the role viewer")
	}
	return result, nil
}

// write runs a change of the tokens, and converts its error.
func (svc *Service) write(r *admin.Request, change func(context.Context) error) error {
	if err := svc.cluster.Store().CheckNodeVersions(); err != nil {
		return admin.Errorf(admin.NodeVersionsTooOld, "cannot store API tokens: %v", err)
	}
	ctx, cancel := context.WithTimeout(r.Context(), admin.QuorumTimeout)
	defer cancel()
	err := svc.writer.WriteError(r.Context(), change(ctx))
	if admin.CodeOf(err) == admin.OutcomeUnknown { // the caller must retry with its own request ID, not with the Raft command's
		return &admin.Error{Code: admin.OutcomeUnknown, RequestID: r.Write.RequestID, Text: "outcome unknown: no response from the Raft leader"}
	}
	return err
}

// KindTokenExpiry is the kind of the notice about a token that expires soon.
const KindTokenExpiry = "token_expiry"

var problemKinds = admin.ProblemKinds{
	KindTokenExpiry: {
		Severity:  admin.Notice,
		Component: "cluster",
		Action:    `replace it with one from "weir token create", or remove it with "weir token revoke"`,
	},
}

// ReplicatedNotices implements admin.NoticeSource.
func (svc *Service) ReplicatedNotices() []admin.Problem {
	list, _ := svc.registry.list() // each use of a token reports the error
	return expiryNotices(list, time.Now())
}

// expiryNotices names the tokens that are in the last fifth of their lifetime, and expire within two weeks.
func expiryNotices(list []Info, now time.Time) (notices []admin.Problem) {
	for _, t := range list {
		from := t.Expires.Add(-min(t.Expires.Sub(t.Created)/5, 14*day))
		if t.Expires.IsZero() || t.Expired || now.Before(from) {
			continue
		}
		notice := problemKinds.New(KindTokenExpiry, t.Name, fmt.Sprintf("API token %q expires at %s", t.Name, admin.FormatUTC(t.Expires)), "")
		notice.Since = from
		notices = append(notices, notice)
	}
	return notices
}
