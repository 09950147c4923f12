package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/weir-lb/weir/node/feature/identity"
)

func identityOptions() []string { return append(optionsForWritesWithReason(), "--pem") }

// runClusterIdentity implements `weir cluster identity [rotate]`. Both forms print only the pin or the certificate on stdout.
func runClusterIdentity(ctx context.Context, e *commandInvocation) error {
	if len(e.args) == 0 {
		current, err := identity.GetEndpoint.Call(ctx, e.client, nil)
		if err != nil {
			return err
		}
		return e.printResult(current, func(w io.Writer) { e.writeIdentity(w, current) })
	}
	if e.args[0] != "rotate" {
		return &usageError{"usage: weir cluster identity [rotate]"}
	}
	result, err := identity.RotateEndpoint.Call(ctx, e.client, nil)
	if err != nil {
		return err
	}
	return e.printResult(result, func(w io.Writer) {
		e.writeIdentity(w, result.Identity)
		fmt.Fprintf(e.errOut, "weir: the identity was replaced; all clients need the new one%s\n", prefixIfNonEmpty("; ", escapeUnprintable(result.Note)))
	})
}

func (e *commandInvocation) writeIdentity(w io.Writer, id identity.Identity) {
	if e.opts.printsPEM {
		writePrefixedLines(w, "", id.Certificate)
	} else {
		fmt.Fprintln(w, escapeUnprintable(id.Pin))
	}
}
