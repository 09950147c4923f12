package ingress

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/testing/testtier"
	"github.com/weir-lb/weir/lb"
	"github.com/weir-lb/weir/lb/lbtest"
	"github.com/weir-lb/weir/node/ingress"
)

func TestPartThatFailsOnlyInLoadingIsSkipped(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	p := newManifestProxy(t)
	p.balancer = lbtest.New(t, func(o *lb.Options) {
		o.LookupHost = func(string, config.Pos) ([]netip.Addr, error) { return nil, errors.New("no such host") }
	})
	p.options.RunDir = p.balancer.Dir
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	p.must(err)
	defer taken.Close()
	_, port, _ := net.SplitHostPort(taken.Addr().String())
	file := p.balancer.Write("file", "")
	s := p.addHost("permanent-redirect: /moved")
	p.options.TCPServices = p.setConfigMap("tcp", port+": app/web:80")
	p.setConfigMap("settings", fmt.Sprintf("access-log-path: %[1]s/a ;; error-log-path: %[1]s/b ;; bind-address: 192.0.2.1 ;; "+
		"http-snippet: upstream u { server gone.test; }\nserver { listen %[2]s; return 308 /; }\n"+
		"add_header X-Kept 1;", file, taken.Addr()))
	own, err := config.Load(config.Options{Prefix: p.balancer.Dir, File: p.balancer.Write("weir.conf", string(p.options.LocalConfig()))})
	p.must(err)
	translator, err := ingress.NewTranslator(p.options, false, nil)
	p.must(err)
	defer translator.Close()
	loads := 0
	load := func(translation *ingress.Translation) error {
		loads++
		p.adaptToLoopback(translation.Config.Blocks)
		cfg, err := config.LoadGenerated(own, translation.Config)
		if err != nil {
			return err
		}
		prepared, err := p.balancer.Prepare(cfg)
		if err == nil {
			prepared.Start()
		}
		return err
	}
	result, err := translator.Translate(p.objects, load)
	p.must(err)
	loads = 0
	_, err = translator.Translate(p.objects, load)
	p.must(err)
	if loads != 1 || result.RetryAt.IsZero() {
		t.Errorf("the next translation took %d loads, and the retry is at %v", loads, result.RetryAt)
	}
	s.check("/", `\A301 && ^< X-Kept: 1`)
	want := "access-log-path: open && error-log-path: open && bind-address: bind && line 1, upstream && line 2, server && " +
		port + ": bind"
	if got := fmt.Sprint(result.Reports[0].Findings, result.Reports[1].Findings); !s.matches(got, want) {
		t.Errorf("want %q, got %s", want, got)
	}
}
