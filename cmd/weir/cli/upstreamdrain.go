package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/weir-lb/weir/internal/idle"
	"github.com/weir-lb/weir/internal/roll"
	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/control"
	"github.com/weir-lb/weir/node/feature/servers"
)

func drainOptionNames() []string {
	return append(optionsForWritesWithReason(), "--until-idle", "--until-gone", "--timeout")
}

// defaultIdleTimeout is how long a command waits for a server to become idle, unless twice the required idle time is longer.
const defaultIdleTimeout = 15 * time.Minute

// drainServer implements `weir upstream drain`.
func drainServer(ctx context.Context, e *commandInvocation) error {
	if e.opts.untilIdle == nil {
		if e.opts.drainTimeout != nil {
			return &usageError{"--timeout requires --until-idle"}
		}
		return adminStateHandler("drain")(ctx, e)
	}
	options, err := e.idleWaitOptions()
	if err != nil {
		return err
	}
	upstream := &remoteUpstream{client: e.client, name: e.args[0]}
	server := e.args[1]
	usage, err := upstream.Usage(ctx, server, "") // first, so that nothing changes if weir is too old for the wait
	if err != nil {
		return err
	}
	result, err := e.setAdminState(ctx, "drain")
	if err != nil {
		return err
	}
	options.Progress(fmt.Sprintf("upstream %s: server %s set to drain", upstream.name, server))
	for _, s := range usage.Servers {
		if len(s.OtherUpstreams) > 0 {
			options.Progress(roll.OtherUpstreamsWarning(&s))
		}
	}
	ctx, stop := e.untilInterrupted(ctx)
	defer stop()
	if err := roll.AwaitIdle(ctx, upstream, server, options); err != nil {
		return fmt.Errorf("%w; the drain was not undone", err)
	}
	return e.printChangeResult(result, nil, "upstream %s: server %s has been idle for %v", upstream.name, server, options.UntilIdle)
}

// idleWaitOptions returns the values of --until-idle, which must be set, and --timeout.
func (e *commandInvocation) idleWaitOptions() (roll.WaitOptions, error) {
	o := roll.WaitOptions{UntilIdle: *e.opts.untilIdle}
	if o.UntilIdle > idle.MaxDuration {
		return o, &usageError{fmt.Sprintf("--until-idle must be at most %v", idle.MaxDuration)}
	}
	o.Timeout = max(defaultIdleTimeout, 2*o.UntilIdle)
	if e.opts.drainTimeout != nil {
		o.Timeout = *e.opts.drainTimeout
	}
	o.Progress = func(line string) { fmt.Fprintln(e.progressOutput(), escapeUnprintable(line)) }
	return o, nil
}

// progressOutput returns where progress goes: not into a JSON result.
func (e *commandInvocation) progressOutput() io.Writer {
	if e.opts.printsJSON() {
		return e.errOut
	}
	return e.out
}

// remoteUpstream implements roll.Upstream with the admin API.
type remoteUpstream struct {
	client *control.Client
	name   string
}

// upstreamRequestTimeout limits one request of a remoteUpstream, so that a hung weir does not outlast --timeout by much.
const upstreamRequestTimeout = 15 * time.Second

// Usage implements roll.Upstream.
func (u *remoteUpstream) Usage(ctx context.Context, server, rollID string) (idle.UpstreamUsage, error) {
	ctx, cancel := context.WithTimeout(ctx, upstreamRequestTimeout)
	defer cancel()
	usage, err := servers.UsageEndpoint.Call(ctx, u.client, admin.Params{"upstream": u.name, "server": server, "roll": rollID})
	return usage, explainOldVersionError(markIfTemporary(err))
}

// SetAdminState implements roll.Upstream.
func (u *remoteUpstream) SetAdminState(ctx context.Context, address string, state roll.AdminState, etag string) error {
	ctx, cancel := context.WithTimeout(ctx, upstreamRequestTimeout)
	defer cancel()
	client := *u.client
	client.IfMatch = etag
	edit := servers.ServerEdit{AdminState: &state.State, Reason: state.Reason}
	_, err := servers.EditEndpoint.Send(ctx, &client, admin.Params{"upstream": u.name, "server": address}, edit)
	return markIfTemporary(err)
}

// Connect implements roll.Upstream.
func (u *remoteUpstream) Connect(ctx context.Context, address string) (idle.Connection, error) {
	ctx, cancel := context.WithTimeout(ctx, upstreamRequestTimeout)
	defer cancel()
	conn, err := servers.ConnectionEndpoint.Call(ctx, u.client, admin.Params{"upstream": u.name, "server": address})
	return conn, markIfTemporary(err)
}

// markIfTemporary wraps err in a roll.TemporaryError unless weir has refused the request for good.
func markIfTemporary(err error) error {
	refusal, isRefusal := errors.AsType[*admin.Error](err)
	if err == nil {
		return nil
	}
	if isRefusal && refusal.HTTPStatus() < http.StatusInternalServerError && refusal.Code != admin.PreconditionFailed {
		return err
	}
	return &roll.TemporaryError{Err: err}
}
