package config

import (
	"reflect"
	"testing"
	"time"
)

// A server line round-trips through a state file.
func TestAppendServer(t *testing.T) {
	t.Parallel()
	plain := UpstreamServer{ServerParams: DefaultServerParams()}
	with := func(edit func(*UpstreamServer)) UpstreamServer {
		s := plain
		edit(&s)
		return s
	}
	for _, c := range []struct {
		server UpstreamServer
		want   string
	}{
		{with(func(s *UpstreamServer) {
			s.Address = "10.0.0.1"
			s.Host = "10.0.0.1"
			s.Port = 80
		}), "server 10.0.0.1;\n"},
		{with(func(s *UpstreamServer) {
			s.Address = "unix:/run/a b"
			s.Unix = "/run/a b"
			s.Weight = 5
			s.MaxConns = 10
			s.MaxFails = 0
			s.FailTimeout = time.Minute
			s.Backup = true
			s.Down = true
		}), "server \"unix:/run/a b\" weight=5 max_conns=10 max_fails=0 fail_timeout=60s backup down;\n"},
		{with(func(s *UpstreamServer) {
			s.Address = "app.example"
			s.Host = "app.example"
			s.Port = 80
			s.Service = "http"
			s.Resolve = true
			s.Route = `a;"b\`
			s.SlowStart = 30 * time.Second
			s.Drain = true
		}), "server app.example service=http resolve slow_start=30s \"route=a;\\\"b\\\\\" drain;\n"},
	} {
		line := c.server.Line()
		got := string(AppendServerLine(nil, &line))
		if got != c.want {
			t.Errorf("got  %swant %s", got, c.want)
		}
		cfg, err := Load(testOptions(map[string]string{
			testMain: "http { resolver 10.0.0.53; upstream u { zone u 64k; state u.state; } }", "/etc/weir/u.state": "server 10.9.9.9;\n" + got,
		}))
		if err != nil {
			t.Error(err)
			continue
		}
		read := cfg.HTTP.Upstreams[0].Servers[1]
		if read.Pos != (Pos{"/etc/weir/u.state", 2}) {
			t.Errorf("read at %s", read.Pos)
		}
		read.Pos = (Pos{})
		if !reflect.DeepEqual(read, c.server) {
			t.Errorf("read  %+v\nwrote %+v", read, c.server)
		}
	}
}

// Any route value round-trips through a state file.
func FuzzAppendServer(f *testing.F) {
	for _, s := range []string{"a", " ", `"`, `\`, "a\n;}", "$x #", `\"`, `\t`} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, route string) {
		if route == "" || len(route) > 32 {
			return
		}
		s := ServerLine{Address: "10.0.0.1", ServerParams: DefaultServerParams()}
		s.Route = route
		cfg, err := Load(testOptions(map[string]string{
			testMain: "http { upstream u { zone u 64k; state u.state; } }", "/etc/weir/u.state": string(AppendServerLine(nil, &s)),
		}))
		if err != nil {
			t.Fatalf("%q: %v", route, err)
		}
		if got := cfg.HTTP.Upstreams[0].Servers[0].Route; got != route {
			t.Errorf("%q was read as %q", route, got)
		}
	})
}
