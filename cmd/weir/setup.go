package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/lifecycle"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/monitor"
	"github.com/weir-lb/weir/node/setup"
)

// setupOptions holds the options of `weir cluster init` and `weir cluster join`.
type setupOptions struct {
	node       setup.NodeOptions
	virtualIPs []string
}

// joinOptions returns the options of `weir cluster join`.
func joinOptions() []string { return []string{"--listen", "--node-name", "--data"} }

// setupResult is the output of `weir cluster init` and `weir cluster join` with --json.
type setupResult struct {
	Cluster string `json:"cluster"`
	Node    string `json:"node"`
	Address string `json:"address"`
	Running bool   `json:"running"` // false if weir must still be started
	Token   string `json:"token,omitempty"`
}

// initCluster implements `weir cluster init`.
func initCluster(ctx context.Context, e *commandInvocation) error {
	plan, err := e.planSetup(setup.NewToken(cmp.Or(strings.Join(e.args, ""), "weir"), e.opts.setup.virtualIPs))
	if err != nil {
		return err
	}
	result, err := e.applySetup(ctx, plan)
	if err != nil {
		return err
	}
	token, err := setup.TokenFromConfig(plan.Config, []string{result.Address})
	if err != nil {
		return err
	}
	result.Token = token.Encode()
	return e.printResult(result, func(w io.Writer) {
		fmt.Fprintf(w, "cluster %s created with node %s at %s\n", result.Cluster, result.Node, result.Address)
		if !result.Running {
			fmt.Fprintln(w, "weir is not running; start it before other nodes join")
		}
		fmt.Fprintf(w, "run this on each other machine; the token contains the cluster secret, so keep it private:\n"+
			"  sudo weir cluster join %s\n", result.Token)
	})
}

// maxJoinTokenSize limits a join token that is read from stdin, in bytes.
const maxJoinTokenSize = 64 << 10

// joinCluster implements `weir cluster join`.
func joinCluster(ctx context.Context, e *commandInvocation) (err error) {
	text := []byte(e.args[0])
	if e.args[0] == "-" {
		text, err = io.ReadAll(io.LimitReader(os.Stdin, maxJoinTokenSize))
		if err != nil {
			return fmt.Errorf("read the join token: %w", err)
		}
	}
	token, err := setup.ParseToken(text)
	if err != nil {
		return err
	}
	plan, err := e.planSetup(token)
	if err != nil {
		return err
	}
	if err := plan.CheckJoin(ctx); err != nil {
		return err
	}
	result, err := e.applySetup(ctx, plan)
	if err != nil {
		return err
	}
	return e.printResult(result, func(w io.Writer) {
		if result.Running {
			fmt.Fprintf(w, "node %s at %s joined cluster %s\n", result.Node, result.Address, result.Cluster)
		} else {
			fmt.Fprintf(w, "node %s at %s is configured; start weir, and it joins cluster %s\n", result.Node, result.Address, result.Cluster)
		}
	})
}

// printJoinToken implements `weir cluster token`.
func printJoinToken(ctx context.Context, e *commandInvocation) error {
	cfg, err := config.Load(e.opts.configOptions())
	if err != nil {
		return err
	}
	if cfg.Cluster == nil {
		return errors.New(`this node is not in a cluster; "weir cluster init" creates one`)
	}
	nodes, err := members.ListEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	var seeds []string
	for i := range nodes {
		if nodes[i].Alive {
			seeds = append(seeds, nodes[i].Addr)
		}
	}
	token, err := setup.TokenFromConfig(cfg, seeds)
	if err != nil {
		return err
	}
	return e.printResult(map[string]string{"token": token.Encode()}, func(w io.Writer) { fmt.Fprintln(w, token.Encode()) })
}

// configOptions returns the config.Load options that correspond to the -c, -p and -g flags.
func (f *nginxFlags) configOptions() config.Options {
	return config.Options{File: cmp.Or(f.configFile, defaultConfigFile()), Prefix: f.prefix, Globals: f.globalDirectives}
}

func (e *commandInvocation) planSetup(token *setup.Token) (plan *setup.PendingFileChanges, err error) {
	node := e.opts.setup.node
	if node.DataDir != "" {
		node.DataDir, err = filepath.Abs(node.DataDir)
		if err != nil {
			return nil, err
		}
	}
	return setup.PrepareFileChanges(e.opts.configOptions(), token, node)
}

// applySetup writes the files that plan specifies for `weir cluster init` or `weir cluster join`. If weir is running,
// it then replaces the process, because a reload does not apply a cluster block, and waits until the node has joined.
// If the new process fails, it restores the files.
func (e *commandInvocation) applySetup(ctx context.Context, plan *setup.PendingFileChanges) (setupResult, error) {
	c := plan.Config.Cluster
	result := setupResult{Cluster: c.Name, Node: c.Node, Address: plan.Listen.String()}
	_, err := monitor.StatusEndpoint.Call(ctx, e.client, nil)
	stopped := errors.Is(err, syscall.ENOENT) || errors.Is(err, syscall.ECONNREFUSED)
	result.Running = !stopped
	if err != nil && !stopped {
		return result, err
	}
	if err := plan.Apply(); err != nil || !result.Running {
		return result, err
	}
	if _, err := lifecycle.UpgradeEndpoint.Send(ctx, e.client, nil, lifecycle.UpgradeOptions{Watch: "1s"}); err != nil {
		return result, errors.Join(fmt.Errorf("nothing was changed, because weir could not restart as a cluster node: %w", err), plan.Revert())
	}
	return result, awaitMembership(ctx, &control.Client{SocketPath: control.SocketPath(plan.Config.Data)})
}

// awaitMembership waits until the node has a role in Raft and accepts clients.
func awaitMembership(ctx context.Context, c *control.Client) error {
	for {
		s, err := monitor.StatusEndpoint.Call(ctx, c, nil)
		if err == nil && s.Cluster != nil && s.Cluster.ID != "" && s.Cluster.Quorum && s.Cluster.Role != admin.RoleNone && s.PortsClosed == "" {
			return nil
		}
		select {
		case <-ctx.Done():
			return errors.New(`the node is configured and keeps trying to join the cluster, but is not a member yet; "weir cluster status" shows why`)
		case <-time.After(100 * time.Millisecond):
		}
	}
}
