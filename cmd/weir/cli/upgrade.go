package cli

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/weir-lb/weir/node/feature/lifecycle"
)

// upgradeOptions returns the options of `weir upgrade`.
func upgradeOptions() []string { return []string{"--binary", "--within", "--watch", "--reason"} }

// runUpgrade implements `weir upgrade`, which replaces the running process with a new binary.
func runUpgrade(ctx context.Context, e *commandInvocation) error {
	binary := e.opts.upgradeBinary
	if binary != "" {
		var err error
		binary, err = filepath.Abs(binary)
		if err != nil {
			return err
		}
	}
	request := lifecycle.UpgradeOptions{Binary: binary, Timeout: e.opts.upgradeStartTimeout, Watch: e.opts.rollbackWindow}
	within, watch, err := request.Durations()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), within+watch+commandTimeout)
	defer cancel()
	buildBefore := runningBuild(ctx, e.client)
	done, err := lifecycle.UpgradeEndpoint.Send(ctx, e.client, nil, request)
	if err != nil {
		return err
	}
	done.Before.Build = buildBefore
	done.After.Build = runningBuild(ctx, e.client)
	return e.printResult(done, func(w io.Writer) {
		fmt.Fprintf(w, "upgraded from weir/%s (PID %d) to weir/%s (PID %d)%s\n",
			done.Before.Version, done.Before.PID, done.After.Version, done.After.PID, buildChange(&done))
	})
}
