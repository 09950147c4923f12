package acme

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/node/cluster"
)

// ConfirmChallengesRPC is the RPC method that Manager.HandleConfirmChallenges serves.
const ConfirmChallengesRPC = "acme-confirm"

const (
	// challengePropagationTimeout is how long a live node may take to receive an ACME challenge. It exceeds the time
	// needed to detect a dead node.
	challengePropagationTimeout = 30 * time.Second
	// peerChallengeReadyTimeout is how long to wait for a node that cannot answer an ACME challenge yet, because it is starting
	// or has not reloaded. After that, the node is assumed not to serve this certificate's names.
	peerChallengeReadyTimeout = 20 * time.Second
	confirmationPollInterval  = 50 * time.Millisecond
)

// Peers gives the ACME client access to the other cluster nodes.
type Peers interface {
	// OtherAliveNodes returns the IDs of the other nodes that may receive clients.
	OtherAliveNodes() []string
	NodeName(id string) string
	Call(ctx context.Context, id, method string, body []byte) ([]byte, error)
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

// awaitChallengesOnAllNodes waits until every live node can answer the challenges, because the CA may connect to any of them.
func (m *Manager) awaitChallengesOnAllNodes(ctx context.Context, list []challenge) error {
	const self = ""
	confirmed := map[string]bool{}
	for start := time.Now(); ; {
		var pending error
		waiting := slices.DeleteFunc(append(m.opts.Peers.OtherAliveNodes(), self), func(id string) bool { return confirmed[id] })
		responses := cluster.QueryAll(waiting, func(id string) (confirmResponse, error) {
			if id == self {
				return m.confirmChallenges(list), nil
			}
			return m.requestConfirmation(ctx, id, list)
		})
		for i, id := range waiting {
			name := "this node"
			if id != self {
				name = "node " + m.opts.Peers.NodeName(id)
			}
			response := responses[i].Value
			err := responses[i].Err
			switch {
			case err != nil:
				pending = fmt.Errorf("%s did not confirm that it can answer the ACME challenge: %w", name, err)
			case !response.Known:
				pending = errors.New(name + " has not received the challenge")
			case !response.Ready && time.Since(start) < peerChallengeReadyTimeout:
				pending = errors.New(name + " cannot answer the challenge yet")
			case !response.Ready:
				m.logf(errorlog.Warn, "%s cannot answer the challenge for %s: it accepts no clients, or its configuration does not use ACME",
					name, list[0].Name)
				fallthrough
			default:
				confirmed[id] = true
			}
		}
		if pending == nil {
			return nil
		}
		if time.Since(start) > challengePropagationTimeout {
			return transientErrorf(`%v; see "weir cluster status"`, pending)
		}
		if err := sleep(ctx, confirmationPollInterval); err != nil {
			return err
		}
	}
}

func (m *Manager) requestConfirmation(ctx context.Context, id string, list []challenge) (response confirmResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	body, err := m.opts.Peers.Call(ctx, id, ConfirmChallengesRPC, encode(list))
	if err == nil {
		err = json.Unmarshal(body, &response)
	}
	return response, err
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
