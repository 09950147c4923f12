package setup

import (
	"fmt"
	"slices"

	"github.com/weir-lb/weir/config"
)

// missingAPIListens returns the argument of the api_listen directive that node asks for, unless the file has that directive. It
// fails if that file is already a cluster node's, because nothing would activate the directive.
func (p *PendingFileChanges) missingAPIListens(node NodeOptions) ([]string, error) {
	if node.APIListen == "" {
		return nil, nil
	}
	text := "data d; http {}\n" + formatDirective([]string{"api_listen", node.APIListen})
	wanted, err := config.Load(config.Options{ReadFile: func(string) ([]byte, error) { return []byte(text), nil }})
	if err != nil {
		return nil, fmt.Errorf("invalid --api-listen: %w", stripFileAndLine(err))
	}
	if slices.ContainsFunc(p.before.APIListens, func(l config.APIListen) bool { return l.Addr == wanted.APIListens[0].Addr }) {
		return nil, nil
	}
	if p.before.Cluster != nil {
		return nil, fmt.Errorf(`this node already has a "cluster" block; add "api_listen %s;" to %s and reload, or omit --api-listen`,
			node.APIListen, p.before.File)
	}
	return []string{node.APIListen}, nil
}
