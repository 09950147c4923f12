package acmedns

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/hook"
	"github.com/weir-lb/weir/internal/host"
)

// maxReportedOutput is how many bytes from the end of a hook's output an error includes.
const maxReportedOutput = 300

// NewHook returns the Provider that runs a program.
func (e Env) NewHook(conf *config.DNSProvider, program string) (Provider, error) {
	info, err := os.Stat(program)
	if err != nil {
		return nil, fmt.Errorf("cannot find the program of the DNS hook %q: %w", conf.Hook, err)
	}
	if !info.Mode().IsRegular() || info.Mode()&0o111 == 0 {
		return nil, fmt.Errorf("the program %q of the DNS hook %q is not an executable file", program, conf.Hook)
	}
	h := &hookProgram{host: e.Host, conf: conf, path: program, turn: make(chan struct{}, 1)}
	return func() Session { return e.newFollowingSession(h.run) }, nil
}

type hookProgram struct {
	host host.Host
	conf *config.DNSProvider
	path string
	turn chan struct{} // holds a value during a call; scripts for lego expect one at a time, and many rewrite a whole record set
}

func (h *hookProgram) run(ctx context.Context, r Record, add bool) error {
	select {
	case h.turn <- struct{}{}:
		defer func() { <-h.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	action := "cleanup"
	if add {
		action = "present"
	}
	output, err := h.host.RunHook(ctx, hook.Command{
		Path:         h.path,
		Args:         []string{action, r.Name, r.Value},
		Env:          append([]string{hook.DefaultPath}, os.Environ()...), // a later PATH wins
		Timeout:      h.conf.Timeout,
		Unprivileged: true,
		KillOnExit:   true,
	})
	if err == nil {
		return nil
	}
	if output != "" {
		err = fmt.Errorf("%w: %s", err, strings.ToValidUTF8(output[max(0, len(output)-maxReportedOutput):], ""))
	}
	return fmt.Errorf(`the DNS hook %q failed for "%s %s": %w`, h.conf.Hook, action, r.Name, err)
}
