package lb

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/otel"
	"github.com/weir-lb/weir/lb/site"
)

// compileOTel sets up OpenTelemetry tracing once all HTTP locations are compiled. If the configuration has no tracing,
// it installs no per-request hook, so that requests have no overhead.
func (c *compiler) compileOTel(h *config.HTTP) (err error) {
	if h.OTel.Exporter != nil {
		o := otel.Options{
			Log:                c.b.options.Log,
			Tasks:              c.b.options.Tasks,
			Host:               c.b.options.Host,
			Version:            c.b.options.Version,
			Hostname:           c.b.options.Hostname,
			ReadFile:           c.certFiles.Read,
			AllowedUnixSockets: c.g.conf.AllowedSockets(),
		}
		if cluster := c.g.conf.Cluster; cluster != nil {
			o.Node = cluster.Node
		}
		c.g.spanExporter, err = c.b.spanExporters.NewExporter(&h.OTel, o)
		if err != nil {
			return err
		}
	}
	if c.usesOTel {
		c.g.Observer = &otel.Tracer{Exporter: c.g.spanExporter}
	}
	return nil
}

// compileTracing compiles a location's otel_* directives.
func (c *compiler) compileTracing(l *site.Location) (err error) {
	conf := &l.Conf.Tracing
	if !conf.Trace.IsZero() && c.g.conf.HTTP.OTel.Exporter == nil {
		return conf.Trace.Pos.Errorf(`"otel_exporter" block is missing`)
	}
	c.usesOTel = c.usesOTel || !conf.Trace.IsZero() || conf.Context != 0
	if c.g.conf.HTTP.OTel.Exporter != nil || conf.Context != 0 {
		l.Tracing, err = otel.Compile(conf, &c.locationScope.server.Tracing, c.locationScope.location.Pattern, c.varTable)
	}
	return err
}

// SpanCounts returns how many OpenTelemetry spans were exported, and how many dropped, since the process started.
func (b *Balancer) SpanCounts() (exported, dropped uint64) { return b.spanExporters.SpanCounts() }
