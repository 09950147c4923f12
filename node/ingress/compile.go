package ingress

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb"
)

// compiler finds the errors that a node would have in loading generated blocks. It opens no socket, and reads and writes no file.
type compiler struct {
	own      *config.Config
	balancer *lb.Balancer
}

func newCompiler(o *Options) (*compiler, error) {
	own, err := config.Load(config.Options{Prefix: o.RunDir, File: "weir.conf", ReadFile: func(string) ([]byte, error) { return o.LocalConfig(), nil }})
	if err != nil {
		return nil, err
	}
	balancer, err := lb.New(lb.Options{
		// Without logs, their formats would not be compiled. Nothing is written to them.
		Logs:     errorlog.NewOutputSet(errorlog.Options{Open: func(string) (*os.File, error) { return os.Open(os.DevNull) }}),
		ReadFile: func(string) ([]byte, error) { return nil, fs.ErrNotExist },
		LookupHost: func(string, config.Pos) ([]netip.Addr, error) {
			return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
		},
		Offline: true,
	})
	return &compiler{own: own, balancer: balancer}, err
}

// check returns the errors of g.
func (c *compiler) check(g *config.Generated) error {
	cfg, err := config.LoadGenerated(c.own, g)
	if err != nil {
		return err
	}
	return c.balancer.Compile(cfg)
}

// configErrors returns the errors in err that have a position.
func configErrors(err error) (list []*config.Error) {
	switch e := err.(type) {
	case nil:
		return nil
	case *config.Error:
		return []*config.Error{e}
	case *config.LoadError:
		return e.Config.Errors
	case interface{ Unwrap() []error }:
		for _, part := range e.Unwrap() {
			list = append(list, configErrors(part)...)
		}
		return list
	}
	return configErrors(errors.Unwrap(err))
}
