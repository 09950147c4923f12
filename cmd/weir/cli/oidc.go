package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/feature/logins"
)

// oidcSubcommands returns the subcommands of `weir oidc`.
func oidcSubcommands() []subcommand {
	return []subcommand{{"logout", "USER", "End all sessions of a user", 1, 1, []string{"--reason"}, logOutUser}}
}

func logOutUser(ctx context.Context, e *commandInvocation) error {
	user := e.args[0]
	r, err := logins.LogoutEndpoint.Send(ctx, e.client, nil, logins.LogoutRequest{User: user})
	if err != nil {
		return err
	}
	if r.Ended == 0 {
		return admin.Errorf(admin.NotFound, `%q has no session; give the claim "sub" or the e-mail address, or the name of a user without one`, user)
	}
	err = e.printResult(r, func(w io.Writer) { fmt.Fprintf(w, "user %s: sessions ended: %d\n", escapeUnprintable(user), r.Ended) })
	if err != nil || !r.Pending {
		return err
	}
	return admin.Errorf(admin.OutcomeUnknown, "the cluster has not committed the logout; it holds on the reachable nodes, which keep retrying")
}
