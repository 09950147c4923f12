package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/consensus/state"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/tick"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/transport"
)

// A join can be repeated after any failure, because it accepts what an earlier attempt has left: the secret file, the blocks in
// the configuration, and a data directory that belongs to the same cluster, whose identity it keeps.

const (
	// seedTimeout bounds the RPCs to one node of the cluster.
	seedTimeout = 10 * time.Second
	// electionWait is how long a join waits for the cluster to have a leader.
	electionWait = 5 * time.Second
	// seedRetryInterval is the delay between queries of the cluster. It exceeds the time for a change to reach a follower.
	seedRetryInterval = time.Second
)

// Join is a checked plan to make this machine a member of an existing cluster.
type Join struct {
	*PendingFileChanges
	HasQuorum bool // the cluster can admit a node now
	IsMember  bool // the cluster has admitted the node in the data directory before
	// MemberBlock is the shared_config block of a member, if Apply installs it and it differs from a new cluster's. It grants
	// access to this machine's files, so the user must confirm it.
	MemberBlock string
	// MemberBlockUnknown is set if Apply installs an empty block because the member is a witness, which has none.
	MemberBlockUnknown bool

	token      *Token
	mustRedeem bool                 // Apply uses the single-use token
	seeds      []config.JoinAddress // the last one that knew a leader comes first
	isWitness  bool
	wasRemoved bool // the data directory is that of a removed node
}

// PrepareJoin prepares the changes that make this node a member of t's cluster; o selects the configuration file to edit. It
// writes nothing. It fails if no node accepts the token, the node name is taken, or the data directory has unrelated state.
func PrepareJoin(ctx context.Context, o config.Options, t *Token, node NodeOptions) (*Join, error) {
	p, err := prepareFileChanges(o, t, node)
	if err != nil {
		return nil, err
	}
	c := p.Config.Cluster
	if len(c.Allow) > 0 && !slices.ContainsFunc(c.Allow, func(n netip.Prefix) bool { return n.Contains(p.Listen.Addr()) }) {
		return nil, fmt.Errorf(`the cluster's "allow" directive does not cover this node's address %s`, p.Listen.Addr())
	}
	j := &Join{PendingFileChanges: p, token: t, isWitness: node.Witness}
	j.seeds, err = t.seeds()
	if err != nil {
		return nil, err
	}
	surveyCluster := j.surveyWithSecret
	if t.IsSingleUse() {
		surveyCluster = j.surveyWithKey
	}
	found, err := surveyCluster(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot join cluster %q: %w", c.Name, err)
	}
	j.HasQuorum = found.HasLeader
	j.IsMember = found.IsMember
	j.wasRemoved = found.Removed
	if s, _, err := consensus.ReadLastGoodState(p.Config.Data); err == nil && s.Index() > 0 {
		if id := s.Cluster().ID; id == "" || id != found.ClusterID {
			return nil, fmt.Errorf("the data directory %q holds the state of a standalone weir or of another cluster; "+
				"stop weir and empty it, then join", p.Config.Data)
		}
	}
	if j.IsMember && p.before.Cluster != nil && p.secret != nil {
		p.keepFiles()
		return j, nil
	}
	if !j.IsMember && slices.Contains(found.nodeNames, c.Node) {
		return nil, fmt.Errorf(`cluster %q already has a node named %q; choose another name with --node-name, `+
			`or run "weir cluster remove %[2]s" on a member if this machine replaces it`, c.Name, c.Node)
	}
	if err := j.useMemberBlock(found); err != nil {
		return nil, err
	}
	return j, p.checkSecretFile()
}

// survey is what a node of the cluster reports before a join.
type survey struct {
	consensus.Membership
	addr               string // its node-to-node TCP address
	nodeNames          []string
	sharedBlock        [][]string // see cluster.RPCSharedConfigBlock
	sharedBlockUnknown bool       // it is a witness
}

// surveyWithSecret asks the seeds about the cluster. It waits briefly for one that knows a leader.
func (j *Join) surveyWithSecret(ctx context.Context) (*survey, error) {
	client, err := j.dial()
	if err != nil {
		return nil, err
	}
	defer client.link.Close()
	seed, err := j.querySeeds(ctx, client)
	for end := time.Now().Add(electionWait); err == nil && !seed.HasLeader && time.Now().Before(end) && tick.Sleep(ctx, seedRetryInterval); {
		seed, err = j.querySeeds(ctx, client)
	}
	if err != nil {
		return nil, err
	}
	found := &survey{Membership: seed.Membership, addr: seed.addr}
	ctx, cancel := context.WithTimeout(ctx, seedTimeout)
	defer cancel()
	if _, err := client.call(ctx, seed.addr, cluster.RPCNodeNames, &found.nodeNames); err != nil {
		return nil, err
	}
	answered, err := client.call(ctx, seed.addr, cluster.RPCSharedConfigBlock, &found.sharedBlock)
	found.sharedBlockUnknown = !answered
	return found, err
}

// useMemberBlock plans to install the seed's shared_config block, unless this node has one.
func (j *Join) useMemberBlock(seed *survey) error {
	if j.before.Shared != nil || j.isWitness {
		return nil
	}
	j.MemberBlockUnknown = seed.sharedBlockUnknown && j.addsSharedBlock
	directives := seed.sharedBlock
	if directives == nil {
		return nil
	}
	if err := checkSharedDirectives(directives); err != nil {
		return fmt.Errorf("the node at %s sent an invalid shared_config block: %w", seed.addr, err)
	}
	j.addsSharedBlock = true
	if err := j.render(); err != nil {
		return err
	}
	defaults := cluster.SharedConfigDirectives(j.Config.Shared)
	j.sharedDirectives = slices.DeleteFunc(directives, func(line []string) bool {
		return slices.ContainsFunc(defaults, func(d []string) bool { return slices.Equal(d, line) })
	})
	if slices.ContainsFunc(j.sharedDirectives, j.needsConsent) {
		j.MemberBlock = formatBlock("shared_config", j.sharedDirectives)
	}
	if err := j.render(); err != nil {
		return fmt.Errorf("cannot use the shared_config block of the node at %s: %w; add your own to %s", seed.addr, stripFileAndLine(err), j.before.File)
	}
	return nil
}

// DeclineMemberBlock plans to install only the lines of MemberBlock that need no consent.
func (j *Join) DeclineMemberBlock() error {
	j.sharedDirectives = slices.DeleteFunc(j.sharedDirectives, j.needsConsent)
	j.MemberBlock = ""
	return j.render()
}

// checkSharedDirectives returns an error unless each line is a directive of the shared_config block with printable arguments.
func checkSharedDirectives(directives [][]string) error {
	isHidden := func(word string) bool {
		return word == "" || strings.ContainsFunc(word, func(r rune) bool { return !strconv.IsPrint(r) })
	}
	for _, line := range directives {
		isKnown := len(line) > 1 && slices.Contains([]string{"ports", "read", "write", "sockets", "local"}, line[0])
		if !isKnown || slices.ContainsFunc(line, isHidden) {
			return fmt.Errorf("unexpected directive %q", line)
		}
	}
	return nil
}

// Apply changes the files. If the data directory is that of a removed node, it deletes that node's data first. It uses a
// single-use token only when nothing else is expected to fail.
func (j *Join) Apply(ctx context.Context) error {
	if j.mustRedeem {
		if err := j.checkMachine(); err != nil {
			return fmt.Errorf("%w; the token was not used", err)
		}
	}
	if j.wasRemoved {
		if err := j.removeData(nil); err != nil {
			return fmt.Errorf("this node was removed from the cluster, and its data cannot be deleted: %w; stop weir, then join", err)
		}
	}
	if j.mustRedeem {
		if err := j.redeem(ctx); err != nil {
			return fmt.Errorf("cannot join cluster %q: %w", j.Config.Cluster.Name, err)
		}
	}
	return j.PendingFileChanges.Apply()
}

// Leave undoes the part of a join that weir itself did before it failed: it removes the node from the cluster, and then
// deletes its data. If it fails, the data remains, so that the next attempt continues as the same node.
func (j *Join) Leave(ctx context.Context) error {
	client, err := j.dial()
	if err != nil {
		return err
	}
	defer client.link.Close()
	if !client.hasIdentity {
		return nil
	}
	return j.removeData(func() error { return j.removeFromCluster(ctx, client) })
}

func (j *Join) removeFromCluster(ctx context.Context, client *seedClient) error {
	// The node's request to join may still be on its way, so two queries must show that it is no member.
	for confirmations := 0; ; {
		seed, err := j.querySeeds(ctx, client)
		switch {
		case err != nil:
		case seed.Removed:
			return nil
		case !seed.HasLeader:
			err = errors.New("the cluster has no quorum")
		case seed.IsMember:
			err = client.Leave(ctx, seed.addr, j.Config.Cluster.Node)
			if err == nil {
				return nil
			}
		case confirmations > 0:
			return nil
		default:
			confirmations++
		}
		if !tick.Sleep(ctx, seedRetryInterval) {
			return cmp.Or(err, ctx.Err())
		}
	}
}

// seedClient calls the nodes of the cluster.
type seedClient struct {
	consensus.Remote
	link        *transport.Link
	hasIdentity bool // it authenticates as the node in the data directory
}

// dial returns a client with the identity in the data directory, or with a temporary one if there is none.
func (j *Join) dial() (*seedClient, error) {
	identity, err := transport.ReadIdentity(j.Config.Data)
	client := &seedClient{hasIdentity: err == nil}
	if errors.Is(err, fs.ErrNotExist) {
		identity = transport.NewIdentity()
	} else if err != nil {
		return nil, err
	}
	// Connect from the node's listen address, which is the one that firewalls and the "allow" directive check.
	listener, err := j.host.Listen("tcp", netip.AddrPortFrom(j.Listen.Addr(), 0).String())
	if err != nil {
		return nil, fmt.Errorf("bind() to %s failed (%w)", j.Listen.Addr(), errno.Of(err))
	}
	client.link, err = transport.Open(transport.Options{
		Listener: listener, Identity: identity, Cluster: j.Config.Cluster.Name, Secrets: []*transport.Secret{j.secret},
		Host: j.host,
		Log:  func(string) {},
	})
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	client.ID = state.NodeID(identity.ID)
	client.SendRPC = func(ctx context.Context, addr string, body []byte) ([]byte, error) {
		return client.link.Call(ctx, addr, cluster.RPCConsensus, body)
	}
	return client, nil
}

// call decodes the JSON response to an RPC. answered is false if the node has refused it.
func (c *seedClient) call(ctx context.Context, addr, method string, into any) (answered bool, err error) {
	response, err := c.link.Call(ctx, addr, method, nil)
	if errors.As(err, new(*transport.HandlerError)) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, json.Unmarshal(response, into)
}

// seedStatus is the response of a node of the cluster.
type seedStatus struct {
	consensus.Membership
	addr string // its node-to-node TCP address
}

// querySeeds returns the response of the first seed that knows a leader, or else that of another, preferably a member.
func (j *Join) querySeeds(ctx context.Context, client *seedClient) (best seedStatus, err error) {
	var problems []string
	for i, seed := range j.seeds {
		status := seedStatus{addr: nodeTCPAddr(seed)}
		callCtx, cancel := context.WithTimeout(ctx, seedTimeout)
		status.Membership, err = client.Membership(callCtx, status.addr)
		cancel()
		switch {
		case err != nil:
			problems = append(problems, describeSeedError(seed, status.addr, err))
		case status.HasLeader:
			j.seeds[0], j.seeds[i] = j.seeds[i], j.seeds[0]
			return status, nil
		case best.ClusterID == "":
			best = status
		}
	}
	if best.addr == "" {
		return best, errors.New(strings.Join(problems, "; "))
	}
	return best, nil
}

func nodeTCPAddr(seed config.JoinAddress) string {
	return net.JoinHostPort(seed.Host, strconv.Itoa(int(seed.Port)+1))
}

func describeSeedError(seed config.JoinAddress, addr string, err error) string {
	if errors.As(err, new(*transport.ClusterMismatchError)) {
		return fmt.Sprintf(`the node at %s rejects the token's secret; "weir cluster token" on that node prints the current token`, addr)
	}
	if failed, ok := errors.AsType[*transport.CallError](err); ok {
		err = failed.Err
	}
	return fmt.Sprintf("the node at %s is unreachable (%v); "+
		"check that weir runs there and that the firewall allows TCP ports %d and %d and UDP port %[3]d",
		addr, err, seed.Port, seed.Port+1)
}
