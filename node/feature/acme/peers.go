package acme

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/transport"
)

// The RPC methods that a Manager serves.
const (
	ConfirmChallengesRPC = "acme-confirm"
	OpenChallengesRPC    = "acme-challenges"
)

const (
	// confirmationTimeout is how long to wait for a node that seems healthy but cannot answer a challenge yet, because it is
	// starting or has not reloaded. It exceeds the time in which a node is found to be dead or impaired.
	confirmationTimeout = 20 * time.Second
	// impairedConfirmationTimeout is how long to wait for an impaired node. It lets the node fetch the challenges.
	impairedConfirmationTimeout = 3 * time.Second
	confirmationPollInterval    = 50 * time.Millisecond
	peerCallTimeout             = 2 * time.Second
)

// Cluster is the ACME client's view of this node and the others.
type Cluster interface {
	// OtherNodes returns the other nodes, whether alive or not.
	OtherNodes() []Peer
	SelfCapabilities() capability.Set
	RunsCommittedConfig() bool
	Call(ctx context.Context, id, method string, body []byte) ([]byte, error)
}

// Peer is another node of the cluster.
type Peer struct {
	ID, Name     string
	Capabilities capability.Set
}

// confirmResponse is the response to ConfirmChallengesRPC, whose request is a list of challenges.
type confirmResponse struct {
	Known bool `json:"known"` // the node has all the ACME challenges in the request
	Ready bool `json:"ready"` // the node's ports are open, and its configuration answers the challenges
}

// HandleConfirmChallenges serves ConfirmChallengesRPC.
func (m *Manager) HandleConfirmChallenges(_ context.Context, body []byte) ([]byte, error) {
	var list []challenge
	if err := json.Unmarshal(body, &list); err != nil {
		return nil, err
	}
	return encode(m.confirmChallenges(list)), nil
}

func (m *Manager) confirmChallenges(list []challenge) confirmResponse {
	response := confirmResponse{Known: true, Ready: m.opts.ClientPortsOpen()}
	cfg := m.config.Load()
	for _, c := range list {
		response.Known = response.Known && m.opts.Responder.hasChallenge(c)
		if cfg == nil || cfg.ignoresChallengeType(c.Type) {
			response.Ready = false
		}
	}
	return response
}

// ignoresChallengeType reports whether this node has HTTP servers but is not configured to answer the challenge type. It is false
// for DNS-01.
func (c *Config) ignoresChallengeType(challengeType string) bool {
	hasServers := slices.ContainsFunc(c.source.HTTPAndStreamBlocks(), func(h *config.HTTP) bool { return len(h.Servers) > 0 })
	return hasServers && challengeType != config.ChallengeDNS01 && !c.source.UsesChallenge(challengeType)
}

// awaitConfirmations gives the nodes time to learn the challenges, because the CA may connect to any of them. No node can block
// the order: the result describes each one that may be unable to answer.
func (m *Manager) awaitConfirmations(ctx context.Context, list []challenge) (problems []string, err error) {
	self := Peer{Capabilities: capability.Current}
	confirmed := map[string]bool{}
	for start := time.Now(); ; {
		waiting := slices.DeleteFunc(append(m.opts.Cluster.OtherNodes(), self), func(p Peer) bool { return confirmed[p.ID] })
		responses := transport.QueryAll(waiting, func(p Peer) (response confirmResponse, err error) {
			if p == self {
				return m.confirmChallenges(list), nil
			}
			err = m.callPeer(ctx, p, ConfirmChallengesRPC, encode(list), &response)
			return response, err
		})
		problems = nil
		var timeout time.Duration
		for i, p := range waiting {
			problem := confirmationProblem(p, responses[i])
			if problem == "" {
				confirmed[p.ID] = true
				continue
			}
			name := "node " + p.Name
			if p == self {
				name = "this node"
			}
			problems = append(problems, name+" "+problem)
			timeout = max(timeout, p.confirmationTimeout())
		}
		if m.opts.HasJoiningReplicas != nil && m.opts.HasJoiningReplicas() {
			problems = append(problems, "a replica has not joined the cluster yet")
			timeout = confirmationTimeout
		}
		if time.Since(start) >= timeout {
			return problems, nil
		}
		if err := sleep(ctx, confirmationPollInterval); err != nil {
			return nil, err
		}
	}
}

func (p Peer) confirmationTimeout() time.Duration {
	switch {
	case p.Capabilities == 0:
		return 0
	case !p.Capabilities.Has(capability.Current):
		return impairedConfirmationTimeout
	}
	return confirmationTimeout
}

// confirmationProblem returns why a node may be unable to answer, as a phrase that follows its name, or "" if it can answer.
func confirmationProblem(p Peer, response transport.Response[confirmResponse]) string {
	switch {
	case response.Err == nil && response.Value.Known && response.Value.Ready:
		return ""
	case !p.Capabilities.Has(capability.Current):
		return p.Capabilities.Lacks(capability.Current)
	case response.Err != nil:
		return "does not respond"
	case !response.Value.Known:
		return "has not received the challenge"
	}
	return "accepts no clients, or its configuration does not use ACME"
}

func (m *Manager) callPeer(ctx context.Context, p Peer, method string, request []byte, response any) error {
	if p.Capabilities == 0 {
		return errors.New("the node is unreachable")
	}
	ctx, cancel := context.WithTimeout(ctx, peerCallTimeout)
	defer cancel()
	body, err := m.opts.Cluster.Call(ctx, p.ID, method, request)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, response)
}

// HandleOpenChallenges serves OpenChallengesRPC, which returns the challenges of all stored orders.
func (m *Manager) HandleOpenChallenges(context.Context, []byte) ([]byte, error) {
	list := []challenge{}
	for _, pending := range m.opts.Responder.challengesFromStore() {
		for _, c := range pending {
			list = append(list, c.challenge)
		}
	}
	return encode(list), nil
}

// fetchChallengesIfBehind keeps a node that does not follow the Raft log able to answer the CA, which may still connect to it. It
// runs on a timer and not per request, so that clients cannot cause calls between nodes.
func (m *Manager) fetchChallengesIfBehind(ctx context.Context) {
	if m.opts.Cluster.SelfCapabilities().Has(capability.FollowsLog) {
		m.opts.Responder.useStore()
		return
	}
	for _, p := range m.opts.Cluster.OtherNodes() {
		var list []challenge
		if p.Capabilities.Has(capability.Member|capability.FollowsLog) && m.callPeer(ctx, p, OpenChallengesRPC, nil, &list) == nil {
			m.opts.Responder.useFetched(list)
			return
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
