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

// buildStreamHealthPlans builds the stream health checks and groups them by upstream.
func (c *compiler) buildStreamHealthPlans(servers []*stream.Server, slots int) error {
	plans := map[config.UpstreamKey]int{} // indexes into c.g.healthPlans
	for _, s := range servers {
		for i := range s.Conf.Stream.HealthChecks {
			conf := &s.Conf.Stream.HealthChecks[i]
			check, err := c.buildStreamCheck(s, conf, slots)
			if err != nil {
				return err
			}
			key := config.KeyOf(config.InStream, s.Conf.Stream.Proxy.Host)
			at, known := plans[key]
			if !known {
				at = len(c.g.healthPlans)
				plans[key] = at
				c.g.healthPlans = append(c.g.healthPlans, health.Plan{Upstream: c.g.upstreams[key].upstream})
			}
			c.g.healthPlans[at].Checks = append(c.g.healthPlans[at].Checks, check)
		}
	}
	return nil
}

// buildStreamCheck builds one health_check. It connects to servers as a session with an unknown client would.
func (c *compiler) buildStreamCheck(s *stream.Server, h *config.HealthCheck, slots int) (*health.Check, error) {
	blank := &request.Request{}
	blank.Reset(&client.Info{}, slots)
	profile, err := s.Dialer.Profile(blank, s.Conf.Stream.SSL)
	if err != nil {
		return nil, h.Pos.Errorf("%v", err)
	}
	version := s.Conf.Stream.ProxyProtocol
	if version != 0 {
		own := *profile
		if own.Preamble, err = listen.AppendProxy(nil, version, netip.AddrPort{}, netip.AddrPort{}); err != nil {
			return nil, h.Pos.Errorf("%v", err)
		}
		profile = &own
	}
	p := &health.StreamProber{Profile: profile, Timeout: s.Conf.Stream.CheckTimeout, UDP: h.UDP}
	description := "connect"
	bare := *h
	bare.Pos, bare.Match = config.Pos{}, nil
	key := fmt.Sprintf("%+v %v %s %s", bare, p.Timeout, profile.Key, profile.Files)
	if version != 0 {
		key += fmt.Sprintf(" PROXY %d", version)
	}
	if h.Match != nil && h.Match.Session != nil {
		m := h.Match.Session
		p.Send, p.Expect = []byte(m.Send), []byte(m.Expect)
		description = fmt.Sprintf("send: %q", m.Send)
		key += fmt.Sprintf(" %q %q", m.Send, m.Expect)
		if m.Regex != nil {
			if p.ExpectRegex, err = variable.CompileRegex(c.table, *m.Regex); err != nil {
				return nil, err
			}
			key += " ~ " + m.Regex.Pattern
			if m.Regex.NoCase {
				key += " (any case)"
			}
		}
	}
	return &health.Check{
		Key: key, Name: h.MatchName, Description: description, Interval: h.Interval, Jitter: h.Jitter, Fails: h.Fails, Passes: h.Passes,
		Local: h.Local, Mandatory: h.Mandatory, Persistent: h.Persistent, Port: h.Port, Prober: p,
	}, nil
}
