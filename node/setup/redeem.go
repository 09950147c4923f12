package setup

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/consensus"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/node/transport"
)

// A join with a single-use token makes two requests. The first describes the cluster and leaves the token open. The second, once
// this machine's own checks have passed, uses the token and returns the cluster secret.

// JoinRequest is what the holder of a single-use token sends to a member.
type JoinRequest struct {
	Redeem bool   `json:"redeem,omitempty"` // use the token; otherwise only check it
	Node   string `json:"node"`             // the name of the joining node
	NodeID string `json:"node_id,omitempty"`
	// Claim is a random value that the machine has saved before it uses the token. Only with it can a used token be presented again.
	Claim string `json:"claim,omitempty"`
}

// JoinResponse is a member's response to a JoinRequest.
type JoinResponse struct {
	Refusal     string `json:"refusal,omitempty"`     // why no member accepts the token
	Unavailable string `json:"unavailable,omitempty"` // why this member cannot decide; another one may
	NoQuorum    bool   `json:"no_quorum,omitempty"`   // the cause of Unavailable

	ClusterID   string     `json:"cluster_id,omitempty"`
	IsMember    bool       `json:"is_member,omitempty"` // of JoinRequest.NodeID
	Removed     bool       `json:"removed,omitempty"`
	NodeNames   []string   `json:"node_names,omitempty"`
	SharedBlock [][]string `json:"shared_config,omitempty"` // see cluster.RPCSharedConfigBlock
	Secret      []byte     `json:"secret,omitempty"`        // only for JoinRequest.Redeem
}

// ErrNoQuorum means that a single-use token cannot be checked or used now.
var ErrNoQuorum = errors.New("no member that responds has a quorum")

// claimFile, in the data directory, holds the ID of the last token that this machine has tried to use, and its JoinRequest.Claim.
const claimFile = "join-claim"

// A member that does not respond delays the request to the next by at most memberDelay, and that to the last by allMembersDelay.
const (
	memberDelay     = time.Second
	allMembersDelay = 3 * time.Second
)

// surveyWithKey asks a member about the cluster, without using the token.
func (j *Join) surveyWithKey(ctx context.Context) (*survey, error) {
	if err := j.readExistingSecret(); err != nil {
		return nil, err
	}
	if j.secret != nil && j.hadIdentity { // a member that repeats its command needs no valid token
		if found, err := j.surveyWithSecret(ctx); err == nil && found.IsMember {
			return found, nil
		}
	}
	response, err := j.askMembers(ctx, JoinRequest{Claim: j.savedClaim()})
	if err != nil {
		return nil, err
	}
	j.mustRedeem = true
	return &survey{
		Membership:  consensus.Membership{ClusterID: response.ClusterID, HasLeader: true, IsMember: response.IsMember, Removed: response.Removed},
		addr:        nodeTCPAddr(j.seeds[0]),
		nodeNames:   response.NodeNames,
		sharedBlock: response.SharedBlock,
	}, nil
}

// readExistingSecret sets j.secret if the machine already has the secret of the token's cluster.
func (j *Join) readExistingSecret() error {
	configured, err := transport.ReadSecret(j.Config.Cluster.Secret)
	if err != nil {
		return nil // checkSecretFile reports a file that cannot be read
	}
	current, err := readCurrentSecret(j.Config)
	if err != nil {
		return err
	}
	if j.token.pins(configured) || j.token.pins(current) {
		j.secret = current
	}
	return nil
}

// redeem uses the token, and sets j.secret.
func (j *Join) redeem(ctx context.Context) error {
	_, err := os.Lstat(j.Config.Data)
	createsDataDir := errors.Is(err, fs.ErrNotExist)
	claim, err := j.saveClaim()
	if err != nil {
		return err
	}
	response, err := j.askMembers(ctx, JoinRequest{Redeem: true, Claim: claim})
	if errors.As(err, new(refusalError)) {
		_ = os.Remove(j.claimPath()) // what remains is harmless
		if createsDataDir {
			_ = os.Remove(j.Config.Data)
		}
		return err
	}
	if err != nil {
		return fmt.Errorf("%w; repeat the command on this machine", err)
	}
	j.secret, err = transport.SecretFromBytes(response.Secret)
	return err
}

func (j *Join) claimPath() string { return filepath.Join(j.Config.Data, claimFile) }

// savedClaim returns the claim that an earlier attempt with the token has saved, or "".
func (j *Join) savedClaim() string {
	text, _ := os.ReadFile(j.claimPath()) // an error leaves no claim
	id, claim, _ := strings.Cut(strings.TrimSpace(string(text)), " ")
	if id != j.token.ID() {
		return ""
	}
	return claim
}

func (j *Join) saveClaim() (string, error) {
	claim := cmp.Or(j.savedClaim(), rand.Text())
	err := durable.MkdirAll(j.host, j.Config.Data, 0o700)
	if err == nil {
		err = durable.WriteFile(j.host, j.claimPath(), []byte(j.token.ID()+" "+claim+"\n"), 0o600)
	}
	if err != nil {
		return "", fmt.Errorf("cannot write to the data directory %q (%w); the token was not used", j.Config.Data, errno.Of(err))
	}
	return claim, nil
}

// checkMachine returns an error if the files cannot be written, or weir could not open its new ports.
func (j *Join) checkMachine() error {
	if !bytes.Equal(j.newText, j.oldText) {
		f, err := os.OpenFile(j.Config.File, os.O_WRONLY, 0)
		if err != nil {
			return fmt.Errorf("open() %q failed (%w)", j.Config.File, errno.Of(err))
		}
		_ = f.Close() // nothing was written
	}
	if j.createsSecret {
		path := j.Config.Cluster.Secret
		if err := durable.CheckWritable(j.host, filepath.Dir(path)); err != nil {
			return fmt.Errorf("cannot create %q (%w)", path, errno.Of(err))
		}
	}
	if j.before.Cluster != nil { // a running weir may have the ports already
		return nil
	}
	tcpAddrs := []netip.AddrPort{j.Listen, config.NodeTCPAddr(j.Listen)}
	if len(j.before.APIListens) == 0 {
		for _, listen := range j.Config.APIListens {
			tcpAddrs = append(tcpAddrs, listen.Addr)
		}
	}
	for _, addr := range tcpAddrs {
		if err := checkBind(addr, func() (io.Closer, error) { return j.host.Listen("tcp", addr.String()) }); err != nil {
			return err
		}
	}
	return checkBind(j.Listen, func() (io.Closer, error) { return j.host.ListenPacket("udp", j.Listen.String()) })
}

func checkBind(addr netip.AddrPort, bind func() (io.Closer, error)) error {
	socket, err := bind()
	if err != nil {
		return fmt.Errorf("bind() to %s failed (%w)", addr, errno.Of(err))
	}
	return socket.Close()
}

// refusalError is a JoinResponse.Refusal.
type refusalError string

// Error implements error.
func (e refusalError) Error() string { return string(e) }

// memberAnswer is the result of a request to the seed with an index.
type memberAnswer struct {
	seed     int
	response JoinResponse
	err      error
}

// askMembers returns the response of the first member that accepts the token, and makes that member the first seed. Requests
// overlap if a member is slow, which is safe because they carry the same claim.
func (j *Join) askMembers(ctx context.Context, request JoinRequest) (*JoinResponse, error) {
	request.Node = j.Config.Cluster.Node
	if identity, err := transport.ReadIdentity(j.Config.Data); err == nil {
		request.NodeID = identity.ID
	}
	var calls task.Group
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan memberAnswer, len(j.seeds))
	var failures []memberAnswer
	for started := 0; len(failures) < len(j.seeds); {
		var startNext <-chan time.Time
		if seed := started; seed < len(j.seeds) {
			addr := nodeTCPAddr(j.seeds[seed])
			calls.Go(func() {
				response, err := j.askMember(ctx, addr, request)
				answers <- memberAnswer{seed: seed, response: response, err: err}
			})
			started++
			startNext = time.After(min(memberDelay, allMembersDelay/time.Duration(len(j.seeds))))
		}
		select {
		case <-startNext:
		case a := <-answers:
			switch {
			case a.err != nil || a.response.Unavailable != "":
				failures = append(failures, a)
			case a.response.Refusal != "":
				return nil, refusalError(a.response.Refusal)
			default:
				j.seeds[0], j.seeds[a.seed] = j.seeds[a.seed], j.seeds[0]
				return &a.response, nil
			}
		}
	}
	return nil, j.describeFailures(failures)
}

func (j *Join) askMember(ctx context.Context, addr string, request JoinRequest) (response JoinResponse, err error) {
	client := transport.JoinClient{
		Host:    j.host,
		Cluster: j.Config.Cluster.Name,
		CAKey:   j.token.CAKey,
		Key:     ed25519.NewKeyFromSeed(j.token.Key),
		From:    j.Listen.Addr(),
	}
	text, _ := json.Marshal(request) // cannot fail: it has only strings and a bool
	text, err = client.Call(ctx, addr, text)
	if err == nil {
		err = json.Unmarshal(text, &response)
	}
	return response, err
}

// describeFailures returns the error for a request that no member has decided.
func (j *Join) describeFailures(failures []memberAnswer) error {
	if !time.Now().Before(j.token.Expires) {
		return errors.New(ExpiredTokenText(j.token.Expires))
	}
	slices.SortFunc(failures, func(a, b memberAnswer) int { return a.seed - b.seed })
	var reasons []string
	addrs := map[string][]string{} // by reason
	for _, a := range failures {
		reason := a.reason()
		if addrs[reason] == nil {
			reasons = append(reasons, reason)
		}
		addrs[reason] = append(addrs[reason], nodeTCPAddr(j.seeds[a.seed]))
	}
	for i, reason := range reasons {
		reasons[i] = strings.Join(addrs[reason], ", ") + ": " + reason
	}
	if slices.ContainsFunc(failures, func(a memberAnswer) bool { return a.response.NoQuorum }) {
		return fmt.Errorf("%w: %s", ErrNoQuorum, strings.Join(reasons, "; "))
	}
	return fmt.Errorf("no member accepts the token: %s", strings.Join(reasons, "; "))
}

// reason returns why a member has not decided a request.
func (a *memberAnswer) reason() string {
	switch err := a.err; {
	case err == nil:
		return a.response.Unavailable
	case errors.Is(err, transport.ErrUnknownJoinToken):
		return "the node does not know the token; it may be out of sync"
	case errors.As(err, new(*transport.ClusterMismatchError)):
		return "the node belongs to another cluster, or the cluster secret was rotated after the token was created; " + NewTokenAdvice
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return `the node has closed the connection; check that its "allow" directive covers this machine`
	case errors.Is(err, context.DeadlineExceeded):
		return "the node does not respond; check that weir runs there and that the firewall allows this port"
	}
	return fmt.Sprintf("the node is unreachable (%v); check that weir runs there and that the firewall allows this port", errno.Of(a.err))
}
