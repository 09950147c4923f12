package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/weir-lb/weir/node/admin"
	"github.com/weir-lb/weir/node/bundle"
	"github.com/weir-lb/weir/node/feature/rollout"
)

// lacksAdminRole reports whether the server is known to refuse a diff of files to this caller.
func (e *commandInvocation) lacksAdminRole(ctx context.Context) bool {
	if e.client.Remote == nil {
		return false
	}
	access, err := admin.AccessEndpoint.Call(ctx, e.client, nil)
	return err == nil && !access.Role.Includes(admin.RoleAdmin)
}

// matchConfig implements `weir config diff PATH --exit-code` for a caller who may not read the configuration.
func matchConfig(ctx context.Context, e *commandInvocation, path string) error {
	// This caller does not learn the "read" directories. So the files outside the directory of path are first taken to be on the
	// nodes, and then to be packed if this machine has them.
	inside, err := bundle.Pack(path, bundle.PackOptions{NodeDirs: []string{"/"}})
	if err != nil {
		return err
	}
	readable, packErr := bundle.Pack(path, bundle.PackOptions{})
	if incomplete, ok := errors.AsType[*bundle.IncompleteError](packErr); ok {
		readable = incomplete.Partial
	}
	candidates := []*bundle.Bundle{inside}
	if readable != nil && len(readable.Files) != len(inside.Files) {
		candidates = append(candidates, readable)
	}
	var m rollout.Match
	for _, b := range candidates {
		exact, withLF := b.ContentHashes()
		m, err = rollout.MatchEndpoint.Call(ctx, e.client, admin.Params{"hash": exact, "lf_hash": withLF})
		if err != nil {
			return err
		}
		if m.Matches || m.OnlyLineEnds {
			break
		}
	}
	err = e.printResult(m, func(w io.Writer) { writeMatch(w, m, packErr) })
	if err == nil && !m.Matches {
		return errFilesDiffer
	}
	return err
}

func writeMatch(w io.Writer, m rollout.Match, packErr error) {
	switch {
	case m.Matches:
	case m.Version == 0:
		fmt.Fprintln(w, "the cluster has no shared configuration yet")
	case m.OnlyLineEnds:
		fmt.Fprintf(w, "only the line ends differ from version %d (CRLF and LF)\n", m.Version)
	default:
		fmt.Fprintf(w, "the files differ from version %d; to see how, run this command with the role admin\n", m.Version)
		if packErr != nil {
			writePrefixedLines(w, "taken to be a file of the nodes: ", packErr.Error())
		}
	}
}
