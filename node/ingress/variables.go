package ingress

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// routeVariables returns the variables of ingress-nginx that a location sets. It sets only those that something uses.
func routeVariables() []string {
	return []string{"namespace", "ingress_name", "service_name", "service_port", "location_path", "proxy_upstream_name", "escaped_request_uri"}
}

var routeVariablePattern = regexp.MustCompile(`(?i)\$\{?(` + strings.Join(routeVariables(), "|") + `)\b`)

// variableSet is a bit set of routeVariables.
type variableSet uint8

// addFrom adds the variables that text uses.
func (set *variableSet) addFrom(text string) {
	if !strings.Contains(text, "$") {
		return
	}
	for _, match := range routeVariablePattern.FindAllStringSubmatch(text, -1) {
		if i := slices.Index(routeVariables(), ascii.ToLower(match[1])); i >= 0 {
			*set |= 1 << i
		}
	}
}

// assignments returns the directives that set the variables for a route.
func (set variableSet) assignments(r *route) (list directives) {
	at := r.owner.pos
	texts := []string{r.owner.ref.Namespace, r.owner.ref.Name, r.backend.service.Name, r.backend.port.String(), r.path, r.backend.logName()}
	for i, name := range routeVariables() {
		switch {
		case set&(1<<i) == 0:
		case i < len(texts):
			list.add(at, "set", "$"+name, escapeVariables(texts[i]))
		default:
			list.add(at, "set_escape_uri", "$"+name, "$request_uri")
		}
	}
	return list
}

// defineVariables defines the variables that annotations and snippets expect, and the translation's own.
func (s *settings) defineVariables() {
	at := defaultsPos
	s.http.addBlock(at, one(at, "default", "$"), "geo", "$"+dollarVariable)
	for _, name := range append(routeVariables(), "proxy_alternative_upstream_name") {
		s.http.addMap(at, "", "$"+name, "default", "")
	}
	s.http.addBlock(at, one(at, "default", "$"), "geo", "$literal_dollar")
	generated := ""
	if s.values["generate-request-id"].isTrue() {
		generated = "$request_id"
	}
	s.http.addMap(at, "$http_x_request_id", "$req_id", "", generated, "default", "$http_x_request_id")
	if v := s.values["limit-conn-zone-variable"]; v.isSet() {
		s.http.addMap(v.pos, "", s.limitedClient(), "default", v.text)
	}
	s.http.addMap(at, "", "$pass_server_port", "default", "$pass_port")
	s.defineTrustedHeaders()
	s.defineScheme()
	s.http.addMap(at, "$http_upgrade", "$connection_upgrade", "", "", "default", "upgrade")
	s.http.addMap(at, "$request_uri", "$k8s_uri_without_slash", "~^(.*)/$", "$1", "default", "$request_uri")
	// Clients see the ports of the Service, not those of the pod.
	port := []string{"https", "443", "default", "80"}
	if v := s.values["use-proxy-protocol"]; v.isTrue() {
		port = []string{"default", "$proxy_protocol_server_port"}
	}
	host := []string{"", "$host", "default", "$http_host"}
	forwarded := s.values["use-forwarded-headers"]
	if !forwarded.isTrue() {
		s.http.addMap(at, "$http_host", "$best_http_host", host...)
		s.http.addMap(at, "$scheme", "$pass_port", port...)
		return
	}
	at = forwarded.pos
	forwardedHost := s.forwardedHeader("host")
	forwardedPort := s.forwardedHeader("port")
	s.http.addMap(at, "$http_host", "$k8s_own_host", host...)
	s.http.addMap(at, "$scheme", "$k8s_own_port", port...)
	s.http.addMap(at, forwardedHost, "$best_http_host", "", "$k8s_own_host", "~^([^,]+),", "$1", "default", forwardedHost)
	s.http.addMap(at, forwardedPort, "$pass_port", "", "$k8s_own_port", "default", forwardedPort)
	s.http.addMap(at, "$best_http_host", "$k8s_host_without_port", "~^(.+):[0-9]+$", "$1", "default", "$best_http_host")
}

// defineScheme defines $pass_access_scheme. A load balancer that ends TLS and forwards TCP reveals that only by its port.
func (s *settings) defineScheme() {
	source := ""
	entries := []string{"default", "$scheme"}
	if s.values["use-forwarded-headers"].isTrue() {
		source = s.forwardedHeader("proto")
		entries = []string{"", "$scheme", "default", source}
	}
	if v := s.values["use-proxy-protocol"]; v.isTrue() {
		s.http.addMap(v.pos, source, "$k8s_request_scheme", entries...)
		source = "$proxy_protocol_server_port"
		entries = []string{"443", "https", "default", "$k8s_request_scheme"}
	}
	s.http.addMap(defaultsPos, source, "$pass_access_scheme", entries...)
}

// limitedClient returns the variable that identifies a client for the limits.
func (s *settings) limitedClient() string {
	if s.values["limit-conn-zone-variable"].isSet() {
		return "$k8s_limited_client"
	}
	return "$binary_remote_addr"
}

// reportProxyHost marks the values that use $proxy_host, which ingress-nginx redefines.
func reportProxyHost(all values, list *findings) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if strings.Contains(all[name].text, "$proxy_host") {
			list.add(name, Different, "$proxy_host is weir's name of the upstream; $proxy_upstream_name is that of ingress-nginx")
		}
	}
}

// scheme returns the variable with the scheme that the client has used.
func (s *settings) scheme() string {
	if s.values["use-forwarded-headers"].isTrue() || s.values["use-proxy-protocol"].isTrue() {
		return "$pass_access_scheme"
	}
	return "$scheme"
}

// hostWithoutPort returns the variable with the host name that the client has used.
func (s *settings) hostWithoutPort() string {
	if s.values["use-forwarded-headers"].isTrue() {
		return "$k8s_host_without_port"
	}
	return "$host"
}
