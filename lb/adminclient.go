package lb

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/access"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/route"
	"github.com/weir-lb/weir/lb/variable"
)

// AdminClient is what the balancer has verified about the client of an API request. During an upgrade it is forwarded
// with the request, so the field names are part of the replication format (docs/formats.md).
type AdminClient struct {
	Authenticated    bool   // a password, token or TLS client certificate was verified
	User             string // from auth_basic or a JWT's subject; short and printable
	HostInServerName bool   // Host matches the server's server_name
}

type adminClientKey struct{}

// WithAdminClient returns a context that carries c.
func WithAdminClient(ctx context.Context, c AdminClient) context.Context {
	return context.WithValue(ctx, adminClientKey{}, c)
}

// AdminClientFrom returns the client stored in ctx, or an unauthenticated zero value.
func AdminClientFrom(ctx context.Context) AdminClient {
	c, _ := ctx.Value(adminClientKey{}).(AdminClient)
	return c
}

// adminScope is the configuration context of the API location being compiled.
type adminScope struct {
	server *config.Server
	block  *config.Location // the enclosing location of an if or limit_except block, else the location itself
	login  *int             // memo slot of a verified login; nil until a location needs one
}

func (c *compiler) loginSlot() int {
	if c.scope.login == nil {
		c.scope.login = new(c.g.table.NewSlot())
	}
	return *c.scope.login
}

// loginRecorder is an authentication check that records its success in a memo, with the user name as the value.
type loginRecorder struct {
	check access.Checker
	slot  int
	user  *variable.Template // nil if the check verifies no user name
}

// Check implements access.Checker.
func (l *loginRecorder) Check(r *request.Request) int {
	status := l.check.Check(r)
	if status != http.StatusOK {
		return status
	}
	m := r.Memo(l.slot)
	if l.user != nil {
		*m = variable.Memo{Value: l.user.Value(r), Found: true}
		return status
	}
	// auth_request may also admit a request without credentials, based on its address.
	_, authorization := r.Header.Get(request.HeaderAuthorization)
	_, cookie := r.Header.Get(request.HeaderCookie)
	m.Found = m.Found || authorization || cookie
	return status
}

// recordLogins wraps the authentication checks of a writable API location. With "satisfy any" an admitted request
// need not have passed them.
func (c *compiler) recordLogins(conf *config.Location, checks []access.Checker) {
	if conf.API != config.APIWrite {
		return
	}
	for i, check := range checks {
		var user *variable.Template
		var err error
		switch check.(type) {
		case *access.BasicAuth:
			user, err = variable.Compile(c.g.table, "$remote_user")
		case *access.JWT:
			user, err = variable.Compile(c.g.table, "$jwt_claim_sub")
		case *access.AuthRequest:
		default:
			continue
		}
		c.addError(err)
		checks[i] = &loginRecorder{check, c.loginSlot(), user}
	}
}

// adminClient returns the function that describes the clients of a writable API location.
func (c *compiler) adminClient() func(*request.Request) AdminClient {
	slot, names := c.loginSlot(), route.NewHosts(false)
	for _, name := range c.scope.server.Names {
		_, err := names.Add(c.g.table, name, true)
		c.addError(err)
	}
	return func(r *request.Request) AdminClient {
		login := r.Memo(slot)
		named, _, _ := names.Match(r.Host) // false if a regular expression times out
		return AdminClient{
			Authenticated: login.Found || r.Conn.TLS != nil && r.Conn.TLS.ClientVerify() == "SUCCESS",
			User:          printableUser(login.Value), HostInServerName: named,
		}
	}
}

// maxUserName is the maximum length of a user name in the change history, in bytes.
const maxUserName = 64

// printableUser escapes and shortens a user name: a password file or a token may hold any bytes.
func printableUser(name []byte) string {
	quoted := strconv.Quote(string(name))
	if quoted = quoted[1 : len(quoted)-1]; len(quoted) > maxUserName {
		return strings.ToValidUTF8(quoted[:maxUserName], "") + "…"
	}
	return quoted
}
