package ingress

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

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
		Host:    o.Host,
	})
	return &compiler{own: own, balancer: balancer}, err
}

// check returns the errors of g.
func (c *compiler) check(g *config.Generated) error {
	offline := *g
	offline.Blocks = withoutSyslog(g.Blocks)
	cfg, err := config.LoadGenerated(c.own, &offline)
	if err != nil {
		return err
	}
	return c.balancer.Compile(cfg)
}

// withoutSyslog replaces the syslog servers, whose names compiling would look up. A failure of DNS would then close Ingresses.
func withoutSyslog(list directives) directives {
	list = slices.Clone(list)
	for i, d := range list {
		switch isLog := d.Name == "access_log" || d.Name == "error_log"; {
		case d.Open:
			list[i] = withContent(d, withoutSyslog(d.Block))
		case isLog && len(d.Args) > 0 && strings.HasPrefix(d.Args[0], "syslog:"):
			list[i] = &config.Directive{Name: d.Name, Args: append([]string{os.DevNull}, d.Args[1:]...), Pos: d.Pos}
		}
	}
	return list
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
	list = configErrors(errors.Unwrap(err))
	if match := messageWithKey.FindStringSubmatch(err.Error()); list == nil && match != nil {
		line, _ := strconv.Atoi(match[3]) // 0 if there is none
		list = append(list, &config.Error{Msg: match[1], File: match[2], Line: line})
	}
	return list
}

// messageWithKey matches the errors of loading, such as that of opening a log, which have their position only in their text.
var messageWithKey = regexp.MustCompile(`^(.*) in (` + configMapOriginPrefix + `[\w./-]+, key [\w, -]+)(?::([0-9]+))?$`)
