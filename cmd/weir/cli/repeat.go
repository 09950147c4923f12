package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/servers"
	"github.com/weir-lb/weir/node/feature/tokens"
)

// With --if-not-exists, a setup command succeeds without a change if its result exists with the same settings.

const ifNotExistsOption = "--if-not-exists"

// noChanges starts the output of a command that has changed nothing.
const noChanges = "no changes: "

// changedField returns the JSON field "changed", which only a command with --if-not-exists has.
func (o *commandOptions) changedField(changed bool) *bool {
	if !o.ifNotExists {
		return nil
	}
	return &changed
}

// createIfMissing runs create unless exists reports that its result is there, and returns whether it has made a change.
func createIfMissing(exists func() (bool, error), create func() error) (changed bool, err error) {
	if found, err := exists(); found || err != nil {
		return false, err
	}
	err = create()
	if admin.CodeOf(err) != admin.Conflict {
		return err == nil, err
	}
	if found, _ := exists(); found { // the same command has just run on another node
		return false, nil
	}
	if strings.Contains(err.Error(), " already has ") || strings.Contains(err.Error(), " already exists") { // not another conflict, such as a limit
		err = admin.Errorf(admin.Conflict, "the settings differ: %v", err)
	}
	return false, err
}

// addServerIfMissing implements `weir upstream add --if-not-exists`.
func addServerIfMissing(ctx context.Context, e *commandInvocation, request servers.AddServerRequest) error {
	e.client.LinearizableReads = true
	upstream := admin.Params{"upstream": e.args[0]}
	exists := func() (bool, error) {
		u, err := servers.GetEndpoint.Call(ctx, e.client, upstream)
		return slices.ContainsFunc(u.Servers, func(s servers.Server) bool { return isSameServer(&s, &request) }), err
	}
	var result struct {
		admin.Result
		Changed bool `json:"changed"`
	}
	var err error
	result.Changed, err = createIfMissing(exists, func() (err error) {
		result.Result, err = servers.AddEndpoint.Send(ctx, e.client, upstream, request)
		return err
	})
	switch {
	case err != nil:
		return err
	case e.opts.printsJSON():
		return e.writeJSON(e.out, result)
	case !result.Changed:
		return e.printChangeResult(result.Result, nil, noChanges+"upstream %s already has server %s", e.args[0], e.args[1])
	}
	return e.printServerAdded(result.Result, nil)
}

// isSameServer reports whether s has the address and the parameters of a request, however they are spelled.
func isSameServer(s *servers.Server, request *servers.AddServerRequest) bool {
	if s.Server != request.Server {
		return false
	}
	have, haveErr := new(config.Upstream).ParseServer(append([]string{s.Server}, s.Args()...))
	want, wantErr := new(config.Upstream).ParseServer(append([]string{s.Server}, request.Args()...))
	return haveErr == nil && wantErr == nil && have.ServerParams == want.ServerParams && have.Service == want.Service
}

// createTokenIfMissing implements `weir token create --if-not-exists`. For an existing token, stdout stays empty unless it is JSON.
func createTokenIfMissing(ctx context.Context, e *commandInvocation, q tokens.CreateRequest) error {
	lifetime, err := tokens.ParseLifetime(cmp.Or(q.Expires, tokens.DefaultLifetime))
	if err != nil {
		return err
	}
	e.client.LinearizableReads = true
	var existing tokens.Info
	mayBeRetry := e.opts.requestID != "" // the first attempt may have created the token without printing it
	exists := func() (bool, error) {
		if mayBeRetry {
			mayBeRetry = false
			return false, nil
		}
		list, err := tokens.ListEndpoint.Call(ctx, e.client, nil)
		i := slices.IndexFunc(list, func(t tokens.Info) bool { return t.Name == q.Name && !t.Expired })
		if i < 0 {
			return false, err
		}
		existing = list[i]
		return existing.Role == q.Role && max(existing.Expires.Sub(existing.Created), 0) == lifetime, nil
	}
	changed, err := createIfMissing(exists, func() error { return sendTokenRequest(ctx, e, q) })
	if changed || err != nil {
		return err
	}
	result := struct {
		tokens.Info
		Changed bool `json:"changed"`
	}{Info: existing}
	return e.printResult(result, func(io.Writer) {
		fmt.Fprintf(e.errOut, noChanges+"token %s already exists; its value cannot be shown again\n", q.Name)
	})
}
