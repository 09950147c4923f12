package lb

import (
	"fmt"
	"net/netip"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/health"
	"github.com/weir-lb/weir/lb/listen"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/stream"
	"github.com/weir-lb/weir/lb/variable"
)

// streamChecks makes the health checks of stream ready, those of one upstream together.
func (c *compiler) streamChecks(servers []*stream.Server, slots int) error {
	plans := map[config.UpstreamKey]int{} // places in c.g.plans
	for _, s := range servers {
		for i := range s.Conf.Stream.HealthChecks {
			conf := &s.Conf.Stream.HealthChecks[i]
			check, err := c.streamCheck(s, conf, slots)
			if err != nil {
				return err
			}
			key := config.KeyOf(config.InStream, s.Conf.Stream.Proxy.Host)
			at, known := plans[key]
			if !known {
				at = len(c.g.plans)
				plans[key] = at
				c.g.plans = append(c.g.plans, health.Plan{Upstream: c.g.upstreams[key].upstream})
			}
			c.g.plans[at].Checks = append(c.g.plans[at].Checks, check)
		}
	}
	return nil
}

// streamCheck makes one health_check ready. Servers are reached as for sessions, of whose client nothing is known.
func (c *compiler) streamCheck(s *stream.Server, h *config.HealthCheck, slots int) (*health.Check, error) {
	nobody := &request.Request{}
	nobody.Reset(&client.Info{}, slots)
	profile, err := s.Way.Profile(nobody, s.Conf.Stream.SSL)
	if err != nil {
		return nil, h.Pos.Errorf("%v", err)
	}
	version := s.Conf.Stream.ProxyProtocol
	if version != 0 {
		own := *profile
		if own.First, err = listen.AppendProxy(nil, version, netip.AddrPort{}, netip.AddrPort{}); err != nil {
			return nil, h.Pos.Errorf("%v", err)
		}
		profile = &own
	}
	p := &health.Session{Profile: profile, Timeout: s.Conf.Stream.CheckTimeout, UDP: h.UDP}
	asked := "connect"
	bare := *h
	bare.Pos, bare.Match = config.Pos{}, nil
	key := fmt.Sprintf("%+v %v %s %s", bare, p.Timeout, profile.Key, profile.Files)
	if version != 0 {
		key += fmt.Sprintf(" PROXY %d", version)
	}
	if h.Match != nil && h.Match.Session != nil {
		m := h.Match.Session
		p.Send, p.Expect = []byte(m.Send), []byte(m.Expect)
		asked = fmt.Sprintf("send: %q", m.Send)
		key += fmt.Sprintf(" %q %q", m.Send, m.Expect)
		if m.Regex != nil {
			if p.Like, err = variable.CompileRegex(c.table, *m.Regex); err != nil {
				return nil, err
			}
			key += " ~ " + m.Regex.Pattern
			if m.Regex.NoCase {
				key += " (any case)"
			}
		}
	}
	return &health.Check{
		Key: key, Name: h.MatchName, Asked: asked, Interval: h.Interval, Jitter: h.Jitter, Fails: h.Fails, Passes: h.Passes,
		Local: h.Local, Mandatory: h.Mandatory, Persistent: h.Persistent, Port: h.Port, Prober: p,
	}, nil
}
