package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/tokens"
)

// tokenSubcommands returns the subcommands of `weir token`.
func tokenSubcommands() []subcommand {
	const writeOptions = "--request --reason"
	createOptions := append(strings.Fields("--role --expires "+writeOptions), ifNotExistsOption)
	return []subcommand{
		{"create", "NAME --role ROLE", "Create an API token and print it", 1, 1, createOptions, createToken},
		{"list", "", "List the API tokens with their roles and expiry", 0, 0, optionsForReadCommands(), listTokens},
		{"revoke", "NAME", "Revoke an API token on all nodes", 1, 1, strings.Fields(writeOptions), revokeToken},
	}
}

// createToken prints only the token on stdout, so that it can be redirected to a file.
func createToken(ctx context.Context, e *commandInvocation) error {
	q := tokens.CreateRequest{Name: e.args[0], Role: admin.Role(e.opts.role), Expires: e.opts.expires}
	if q.Role == "" {
		return &usageError{"usage: weir token create NAME --role " + strings.Join(config.APIRoles(), "|") + " [--expires TIME]"}
	}
	if err := q.Validate(); err != nil {
		return &usageError{err.Error()}
	}
	if e.opts.ifNotExists {
		return createTokenIfMissing(ctx, e, q)
	}
	return sendTokenRequest(ctx, e, q)
}

// sendTokenRequest creates a token and prints it.
func sendTokenRequest(ctx context.Context, e *commandInvocation, q tokens.CreateRequest) error {
	result, err := tokens.CreateEndpoint.Send(ctx, e.client, nil, q)
	if err != nil {
		return err
	}
	if e.opts.printsJSON() {
		return e.writeJSON(e.out, struct {
			tokens.CreateResult
			Changed *bool `json:"changed,omitempty"`
		}{CreateResult: result, Changed: e.opts.changedField(true)})
	}
	if _, err := fmt.Fprintln(e.out, escapeUnprintable(result.Token)); err != nil {
		return fmt.Errorf(`cannot print the token: %w; run "weir token revoke %s" and create it again`, err, q.Name)
	}
	expiry := "never expires"
	if !result.Expires.IsZero() {
		expiry = "expires " + result.Expires.Local().Format(time.DateTime)
	}
	fmt.Fprintf(e.errOut, "created token %s with the role %s; it %s, and cannot be shown again\n", q.Name, q.Role, expiry)
	if result.Note != "" {
		fmt.Fprintln(e.errOut, escapeUnprintable(result.Note))
	}
	return nil
}

func listTokens(ctx context.Context, e *commandInvocation) error {
	list, err := tokens.ListEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	return e.printResult(list, func(w io.Writer) { writeTokens(w, list) })
}

func writeTokens(w io.Writer, list []tokens.Info) {
	if len(list) == 0 {
		fmt.Fprintln(w, "no tokens")
		return
	}
	var table textTable
	table.addRow("NAME", "ROLE", "STATE", "EXPIRES", "CREATED", "CREATED BY")
	for _, t := range list {
		state := "valid"
		if t.Expired {
			state = "expired"
		}
		expires := "never"
		if !t.Expires.IsZero() {
			expires = t.Expires.Local().Format(time.DateTime)
		}
		table.addRow(t.Name, string(t.Role), state, expires, t.Created.Local().Format(time.DateTime), t.CreatedBy)
	}
	table.write(w)
}

func revokeToken(ctx context.Context, e *commandInvocation) error {
	name := e.args[0]
	if err := tokens.CheckName(name); err != nil { // a token that is given by mistake must not reach a log
		return &usageError{err.Error()}
	}
	result, err := tokens.RevokeEndpoint.Call(ctx, e.client, admin.Params{"name": name})
	return e.printChangeResult(result, err, "revoked token %s", name)
}
