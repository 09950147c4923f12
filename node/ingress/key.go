package ingress

import (
	"maps"
	"slices"
	"sync"
)

// ownKeys returns the keys of the controller's ConfigMap that mirror no annotation.
func ownKeys() []setting { return slices.Concat(clientKeys(), otherKeys()) }

// globalAuthPrefix starts the keys that mirror the annotations of external authentication.
const globalAuthPrefix = "global-"

// mirroredKeys returns the keys that set the default of an annotation.
func mirroredKeys() (list []setting) {
	all := annotationsByName()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if all[name].isInherited {
			list = append(list, *all[name])
		}
	}
	for _, s := range append(externalAuthAnnotations(), *all["auth-snippet"]) {
		if s.name != "enable-global-auth" && s.name != "auth-proxy-set-headers" {
			s.name = globalAuthPrefix + s.name
			s.difference = ""
			if s.name == "global-auth-url" {
				s.syntax = anyURL
			}
			list = append(list, s)
		}
	}
	return list
}

var keysByName = sync.OnceValue(func() map[string]*setting { return indexSettings(slices.Concat(mirroredKeys(), ownKeys())) })

const (
	acmeChallengePath = "/.well-known/acme-challenge"

	defaultLogFormat = `$remote_addr - $remote_user [$time_local] "$request" $status $body_bytes_sent "$http_referer" "$http_user_agent" ` +
		`$request_length $request_time [$proxy_upstream_name] [$proxy_alternative_upstream_name] $upstream_addr $upstream_response_length ` +
		`$upstream_response_time $upstream_status $req_id`
	defaultGzipTypes = "text/css text/javascript text/plain text/xml application/javascript application/x-javascript application/json " +
		"application/xml application/xhtml+xml application/atom+xml application/rss+xml image/svg+xml image/x-icon font/opentype " +
		"application/x-font-ttf application/vnd.ms-fontobject"
)

func flagAsOnOff(text string) (string, error) {
	text, err := boolean(text)
	return value{text: text}.onOff(), err
}

func clientKeys() []setting {
	return []setting{
		{name: "use-forwarded-headers", syntax: boolean, summary: "Trusts `X-Forwarded-For`, `-Proto`, `-Host` and `-Port` from a proxy in front"},
		{name: "enable-real-ip", syntax: boolean, summary: "Trusts only `X-Forwarded-For`"},
		{name: "forwarded-for-header", syntax: headerName, defaultValue: "X-Forwarded-For", summary: "The header with the client's address"},
		{
			name: "compute-full-forwarded-for", syntax: boolean,
			summary: "With `use-forwarded-headers`, appends to `X-Forwarded-For` instead of replacing it",
		},
		{name: "use-proxy-protocol", syntax: boolean, summary: "Requires the PROXY protocol on the HTTP and HTTPS ports"},
		{
			name: "proxy-real-ip-cidr", syntax: listOf(network), defaultValue: "0.0.0.0/0 ::/0", isAccessRule: true,
			summary: "The proxies whose word on the client's address counts",
		},
		{name: "hsts", syntax: boolean, defaultValue: "true", summary: "Sends `Strict-Transport-Security` over HTTPS"},
		{name: "hsts-max-age", syntax: number(0, 2_000_000_000), defaultValue: "31536000", summary: "Its `max-age`"},
		{name: "hsts-include-subdomains", syntax: boolean, defaultValue: "true", summary: "Adds `includeSubDomains`"},
		{name: "hsts-preload", syntax: boolean, summary: "Adds `preload`"},
		{name: "ssl-protocols", syntax: tlsVersions, defaultValue: "TLSv1.2 TLSv1.3", directive: "ssl_protocols", summary: "The versions of TLS"},
		{name: "use-http2", syntax: flagAsOnOff, defaultValue: "on", directive: "http2", summary: "Offers HTTP/2"},
		{
			name: "http-redirect-code", syntax: redirectStatus, defaultValue: "308",
			summary: "The status of redirects to HTTPS and of `from-to-www-redirect`",
		},
		{
			name: "no-tls-redirect-locations", syntax: listOf(plainPath), defaultValue: acmeChallengePath,
			summary: "Paths that begin with one of these are not redirected to HTTPS",
		},
		{
			name: "no-auth-locations", syntax: listOf(plainPath), defaultValue: acmeChallengePath,
			summary: "Paths that begin with one of these need no authentication",
		},
		{
			name: "server-tokens", syntax: flagAsOnOff, defaultValue: "off", directive: "server_tokens",
			summary: "Shows the version in the `Server` header",
		},
		{
			name: "enable-underscores-in-headers", syntax: flagAsOnOff, directive: "underscores_in_headers",
			summary: "Passes on request headers with underscores",
		},
		{
			name: "large-client-header-buffers", syntax: wordsOf(size), defaultValue: "4 8k", directive: "large_client_header_buffers",
			summary: "The number and the size of the buffers for a request header",
		},
		{
			name: "keep-alive", syntax: seconds, defaultValue: "75", directive: "keepalive_timeout",
			summary: "Seconds for which an idle client connection stays open",
		},
		{
			name: "keep-alive-requests", syntax: number(1, 2_000_000_000), defaultValue: "1000", directive: "keepalive_requests",
			summary: "The most requests on one client connection",
		},
		{
			name: "client-header-timeout", syntax: seconds, defaultValue: "60", directive: "client_header_timeout",
			summary: "Seconds to read a request header",
		},
		{
			name: "client-body-timeout", syntax: seconds, defaultValue: "60", directive: "client_body_timeout",
			summary: "Seconds between two reads of a request body",
		},
		{
			name: "limit-req-status-code", syntax: number(400, 599), defaultValue: "503", directive: "limit_req_status",
			summary: "The status of a request over `limit-rps` or `limit-rpm`",
		},
		{
			name: "limit-conn-status-code", syntax: number(400, 599), defaultValue: "503", directive: "limit_conn_status",
			summary: "The status of a request over `limit-connections`",
		},
	}
}

func otherKeys() []setting {
	return []setting{
		{
			name: "upstream-keepalive-connections", syntax: number(0, 1_000_000), defaultValue: "320",
			summary: "The most idle connections to the pods of a Service",
		},
		{name: "upstream-keepalive-timeout", syntax: seconds, defaultValue: "60", summary: "Seconds for which they stay open"},
		{name: "add-headers", syntax: objectName, summary: "A ConfigMap with headers for all responses"},
		{name: "proxy-set-headers", syntax: objectName, isAccessRule: true, summary: "A ConfigMap with headers for all backends"},
		{name: "hide-headers", syntax: listOf(headerName), summary: "Headers to remove from the responses of backends"},
		{name: "use-gzip", syntax: flagAsOnOff, directive: "gzip", summary: "Compresses responses"},
		{name: "gzip-level", syntax: number(1, 9), defaultValue: "1", directive: "gzip_comp_level", summary: "The level of compression"},
		{
			name: "gzip-min-length", syntax: number(0, 1_000_000_000), defaultValue: "256", directive: "gzip_min_length",
			summary: "The smallest response to compress, in bytes",
		},
		{
			name: "gzip-types", syntax: wordsOf(literal), defaultValue: defaultGzipTypes, directive: "gzip_types",
			summary: "The types to compress besides HTML; by default text, scripts, JSON, XML and fonts",
		},
		{
			name: "log-format-upstream", syntax: anyText, defaultValue: defaultLogFormat,
			summary: "The format of the access log; by default that of ingress-nginx",
		},
		{name: "log-format-escape-json", syntax: boolean, summary: "Escapes its variables for JSON"},
		{name: "disable-access-log", syntax: boolean, summary: "Logs no requests"},
		{name: "otlp-collector-host", syntax: domain, summary: "The OpenTelemetry collector, for OTLP over gRPC"},
		{name: "otlp-collector-port", syntax: number(1, 65535), defaultValue: "4317", summary: "Its port"},
		{name: "otel-service-name", syntax: literal, defaultValue: "nginx", summary: "The name of the service in traces"},
		{name: "allow-snippet-annotations", syntax: boolean, summary: "Allows the annotations with snippets. Otherwise they close their Ingress"},
		{name: "http-snippet", syntax: anyText, isAccessRule: true, summary: "Any directives for the `http` block that name no file"},
		{name: "server-snippet", syntax: anyText, isAccessRule: true, summary: "The same for each server"},
		{name: "location-snippet", syntax: anyText, isAccessRule: true, summary: "The same for each location"},
		{name: "enable-owasp-modsecurity-crs", isAccessRule: true, summary: noModSecurity},
		{name: "block-cidrs", isAccessRule: true, summary: `use "denylist-source-range"`},
		{name: "block-user-agents", isAccessRule: true, summary: `use the key "server-snippet"`},
		{name: "block-referers", isAccessRule: true, summary: `use the key "server-snippet"`},
		{name: "allow-cross-namespace-resources", summary: "an Ingress can use only the objects of its own namespace"},
	}
}
