package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/cluster"
	"github.com/weir-lb/weir/node/failover/vip"
	"github.com/weir-lb/weir/node/feature/jointokens"
	"github.com/weir-lb/weir/node/feature/members"
	"github.com/weir-lb/weir/node/setup"
)

func joinTokenOptions() []string { return append(optionsForWritesWithReason(), "--expires") }

// runJoinToken implements `weir cluster token`.
func runJoinToken(ctx context.Context, e *commandInvocation) error {
	e.client.Reason = e.opts.changeReason
	var err error
	switch expires := slices.Contains(e.opts.givenSubcommandOptions, "--expires"); {
	case len(e.args) == 0 && expires:
		err = createJoinToken(ctx, e)
	case len(e.args) == 0:
		return printSecretJoinToken(ctx, e)
	case slices.Equal(e.args, []string{"list"}) && !expires:
		err = listJoinTokens(ctx, e)
	case len(e.args) == 2 && e.args[0] == "revoke" && !expires:
		err = revokeJoinToken(ctx, e)
	default:
		return &usageError{"usage: weir cluster token [--expires TIME | list | revoke ID]"}
	}
	return err
}

func createJoinToken(ctx context.Context, e *commandInvocation) error {
	created, err := jointokens.CreateEndpoint.Send(ctx, e.client, nil, jointokens.CreateRequest{Expires: e.opts.expires})
	if err != nil {
		return err
	}
	return e.printResult(created, func(w io.Writer) { fmt.Fprintln(w, escapeUnprintable(created.Text)) })
}

func listJoinTokens(ctx context.Context, e *commandInvocation) error {
	list, err := jointokens.ListEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	return e.printResult(list, func(w io.Writer) {
		var t textTable
		t.addRow("ID", "STATE", "EXPIRES", "CREATED-BY", "NODE", "ADDRESS")
		for _, token := range list {
			expires := token.Expires.Local().Format(time.DateTime)
			t.addRow(token.ID, string(token.State), expires, token.CreatedBy, cmp.Or(token.Node, "-"), cmp.Or(token.Address, "-"))
		}
		t.write(w)
	})
}

// revokeJoinToken also accepts the token itself, and then sends only its ID.
func revokeJoinToken(ctx context.Context, e *commandInvocation) error {
	id := e.args[1]
	if !jointokens.IsID(id) {
		token, err := setup.ParseToken([]byte(id))
		if err != nil {
			return &usageError{`invalid ID of a join token; "weir cluster token list" shows the IDs`}
		}
		if !token.IsSingleUse() {
			return errors.New(`this token contains the cluster secret; only "weir cluster keys rotate secret" revokes it`)
		}
		id = token.ID()
	}
	result, err := jointokens.RevokeEndpoint.Call(ctx, e.client, admin.Params{"id": id})
	return e.printChangeResult(result, err, "join token %s revoked", id)
}

// printSecretJoinToken prints the token that contains the cluster secret.
func printSecretJoinToken(ctx context.Context, e *commandInvocation) error {
	if e.client.Remote != nil {
		return &usageError{`a token with the cluster secret is available only on a node; add "--expires 1h" for a single-use token`}
	}
	if access, _ := admin.AccessEndpoint.Call(ctx, e.client, nil); access.Role == admin.RoleViewer {
		_, err := jointokens.RecordExportEndpoint.Call(ctx, e.client, nil) // the node refuses, and records the attempt
		return err
	}
	cfg, err := config.Load(e.opts.configOptions())
	if err != nil {
		return err
	}
	if cfg.Cluster == nil {
		return errors.New(`this node is not in a cluster; "weir cluster init" creates one`)
	}
	if cfg.IsWitness() {
		return setup.ErrTokenFromWitness
	}
	seeds, err := e.joinSeeds(ctx, cfg)
	if err != nil {
		return err
	}
	token, err := setup.TokenFromConfig(cfg, seeds)
	if err != nil {
		return err
	}
	_, err = jointokens.RecordExportEndpoint.Call(ctx, e.client, nil)
	if err != nil && !isNotRunning(err) {
		return err
	}
	return e.printResult(map[string]string{"token": token.Encode()}, func(w io.Writer) {
		fmt.Fprintln(e.errOut, `weir: this token contains the cluster secret; with "--expires 1h" you get a single-use token without it`)
		fmt.Fprintln(w, token.Encode())
	})
}

// joinSeeds returns the gossip addresses of the live nodes or, if weir is stopped, of the members that it last knew.
func (e *commandInvocation) joinSeeds(ctx context.Context, cfg *config.Config) (seeds []string, err error) {
	nodes, err := members.ListEndpoint.Call(ctx, e.client, nil)
	if isNotRunning(err) {
		if saved := cluster.SavedGossipAddrs(cfg.Data); len(saved) > 0 {
			return saved, nil
		}
		own, err := cluster.ListenAddr(e.program.Host, cfg.Cluster, vip.LeasedAddrs)
		return []string{own.String()}, err
	}
	for i := range nodes {
		if nodes[i].Alive && !nodes[i].Witness {
			seeds = append(seeds, nodes[i].Addr)
		}
	}
	return seeds, err
}
