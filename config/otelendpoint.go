package config

import (
	"net/url"
	"path/filepath"
	"strings"
)

// otlpProtocol is the value of "protocol" in the otel_exporter block.
type otlpProtocol uint8

const (
	otlpProtocolUnset otlpProtocol = iota
	otlpGRPC
	otlpHTTP
)

const (
	defaultOTLPHTTPPath = "/v1/traces"
	defaultOTLPHTTPPort = 4318
	defaultGRPCPort     = 443 // of a gRPC target name, and therefore of nginx's module
)

// setEndpoint parses the endpoint of an exporter: a URL, or a gRPC target name as nginx accepts it.
func (e *OTelExporter) setEndpoint(s *blockScope, d *Directive, protocol otlpProtocol) error {
	invalid := func(reason string) error { return d.Pos.Errorf(`invalid endpoint "%s": %s`, d.Args[0], reason) }
	const syntax = "expected [http[s]://]HOST[:PORT][/PATH] or unix:PATH"
	addr, isHTTPS := cutPrefixFold(d.Args[0], "https://")
	addr, isHTTP := cutPrefixFold(addr, "http://")
	e.TLS = isHTTPS
	if protocol == otlpHTTP {
		e.HTTPPath = defaultOTLPHTTPPath
	}
	if hasVars(addr) {
		return invalid(syntax)
	}
	if path, ok := cutPrefixFold(addr, "unix:"); ok {
		if _, errMsg := parseUnixAddress(path, false); errMsg != "" {
			return invalid(errMsg)
		}
		e.Endpoint = "unix:" + filepath.Clean(path)
		return nil
	}
	addr, ok := cutDNSScheme(addr)
	if !ok {
		return invalid(`it names a name server, but weir uses the system's resolver; write "dns:///HOST:PORT"`)
	}
	hp, errMsg := parseHostPort(addr, 0, true)
	if errMsg != "" || strings.Contains(hp.host, "@") {
		return invalid(syntax)
	}
	if hp.uri != "" && hp.uri != "/" {
		if _, err := url.ParseRequestURI(hp.uri); err != nil {
			return invalid(syntax)
		}
		if protocol == otlpGRPC {
			return invalid(`it has a path, which needs "protocol http/protobuf"`)
		}
		e.HTTPPath = hp.uri
	}
	switch {
	case hp.portSet:
	case isHTTPS:
		hp.port = 443
	case e.HTTPPath == "":
		hp.port = defaultGRPCPort
		s.warn(d.Pos, `the endpoint has no port, so port 443 is used without TLS, as in nginx`, `add the port, usually ":4317"`)
	case isHTTP:
		hp.port = 80
	default:
		hp.port = defaultOTLPHTTPPort
	}
	e.Endpoint = hp.String()
	return nil
}

// cutDNSScheme removes "dns:" or "dns:///" from a gRPC target name. ok is false if the name has an authority.
func cutDNSScheme(target string) (addr string, ok bool) {
	rest, hasScheme := cutPrefixFold(target, "dns:")
	if _, isPort := parseNumber(strings.TrimSuffix(rest, "/")); !hasScheme || isPort { // "dns:4317" is a host and a port
		return target, true
	}
	rest = strings.TrimPrefix(rest, "///")
	return rest, !strings.HasPrefix(rest, "//")
}
