package node

import (
	"context"
	"path/filepath"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/process/privsep"
)

// checkPrograms returns an error for the first program of local_check or notify that would not run. privileged may be nil.
func checkPrograms(cfg *config.Config, h host.Host, privileged *privsep.Client) error {
	for _, p := range cfg.Programs() {
		if err := privileged.CheckProgram(h, p); err != nil {
			located := p.Pos.Errorf("%v", err)
			if filepath.Dir(p.Path) == filepath.Dir(cfg.File) {
				located.Hint = "PATH is not searched: a relative name refers to the configuration's directory"
			}
			return located
		}
	}
	return nil
}

// runProgram implements admin.Env.RunProgram.
func (n *Node) runProgram(ctx context.Context, p *config.Program, in hook.Input) (output string, err error) {
	return n.privsep.RunProgram(ctx, n.opts.Host, p, in)
}
