package ingress

import (
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// unsupportedKeys returns the keys of ingress-nginx that have no effect, with the reasons.
func unsupportedKeys() []setting {
	list := []setting{{name: "enable-owasp-modsecurity-crs", isAccessRule: true, summary: noModSecurity}}
	for _, group := range []struct{ names, reason string }{
		{"map-hash-bucket-size server-name-hash-max-size server-name-hash-bucket-size proxy-headers-hash-max-size " +
			"proxy-headers-hash-bucket-size variables-hash-max-size variables-hash-bucket-size", "hash tables are sized automatically"},
		{"client-header-buffer-size http2-max-field-size http2-max-header-size", `"large-client-header-buffers" alone limits a header`},
		{"http2-max-requests", `"keep-alive-requests" also applies to HTTP/2`},
		{"max-worker-connections max-worker-open-files", "only the container's hard limit on open files limits connections"},
		{"worker-cpu-affinity enable-multi-accept reuse-port enable-serial-reloads", "weir has no worker processes"},
		{"enable-aio-write", "writing a file blocks no other request"},
		{"debug-connections", `the log level applies to all clients; "weir requests" lists the failed requests`},
		{"main-snippet", "pass directives for the main context with the option -g"},
		{"lua-shared-dicts", "weir has no Lua"},
		{"ssl-buffer-size", "TLS records are sized automatically"},
		{"ssl-dh-param", "weir has no DHE ciphers, only ECDHE"},
		{"ssl-early-data", "weir accepts no early data over TCP"},
		{"ssl-session-cache-size", resumesWithTickets},
		{"proxy-ssl-location-only", "the proxy-ssl annotations always apply only to the paths of their Ingress"},
		{"strict-validate-path-type", "weir has no admission webhook, and no path can inject directives"},
		{"forwarded-for-proxy-protocol-header", "weir finds the client without adding a header"},
		{"geoip2-autoreload-in-minutes", "a replica reads the databases when it starts"},
		{"opentelemetry-config", `weir needs no such file; the "otel-" keys have the settings`},
		{"bind-address-ipv4 bind-address-ipv6", `use "bind-address"`},
		{"app-root upstream-hash-by upstream-hash-by-subset upstream-hash-by-subset-size", "ingress-nginx also reads it only as an annotation"},
	} {
		for _, name := range ascii.Fields(group.names) {
			list = append(list, setting{name: name, summary: group.reason})
		}
	}
	return list
}

// whyUnknown explains a key that the last version of ingress-nginx does not have either.
func whyUnknown(name string) string {
	for _, group := range []struct{ prefixes, successor string }{
		{"enable-opentracing opentracing- jaeger- zipkin- datadog-", `"enable-opentelemetry"`},
		{"global-rate-limit-", `the annotation "limit-rps" in a weir cluster`},
		{"use-geoip", `"use-geoip2"`},
	} {
		for _, prefix := range ascii.Fields(group.prefixes) {
			if strings.HasPrefix(name, prefix) {
				return "ingress-nginx has removed this key; use " + group.successor
			}
		}
	}
	if annotationsByName()[name] != nil {
		return "it is an annotation, not a key"
	}
	return "unknown key" + didYouMean(name, keysByName())
}
