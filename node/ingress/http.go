package ingress

import (
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// buildHTTP builds the directives of the http block that all servers inherit.
func (s *settings) buildHTTP() {
	at := defaultsPos
	s.defineVariables()
	s.http.append(destinationCheck()...)
	s.http.add(at, "client_body_temp_path", filepath.Join(s.RunDir, "body"))
	s.http.add(at, "proxy_temp_path", filepath.Join(s.RunDir, "proxy"))
	s.http.add(at, "fastcgi_temp_path", filepath.Join(s.RunDir, "fastcgi"))
	s.http.add(at, "default_type", "text/html")
	s.http.add(at, "gzip_proxied", "any")
	s.http.add(at, "gzip_vary", "on")
	if len(s.NameServers) > 0 {
		s.http.add(at, "resolver", append(slices.Clone(s.NameServers), "valid=30s")...)
	}
	s.http.append(tuningDirectives(keysByName(), s.values, s.values, true)...)
	s.http.add(s.values["ssl-ciphers"].pos, "ssl_ciphers", s.values["ssl-ciphers"].text)
	s.addClientAddress()
	s.addRequestHeaders()
	s.addResponseHeaders()
	s.addLog()
	if v := s.values["otlp-collector-host"]; v.isSet() {
		s.http.addBlock(v.pos, one(v.pos, "endpoint", net.JoinHostPort(v.text, s.values["otlp-collector-port"].text)), "otel_exporter")
		s.http.add(s.values["otel-service-name"].pos, "otel_service_name", s.values["otel-service-name"].text)
	}
	s.http.append(s.readSnippet("http-snippet")...)
}

// addClientAddress makes $remote_addr the address that a trusted proxy reports.
func (s *settings) addClientAddress() {
	v := s.values["forwarded-for-header"]
	switch {
	case s.values["use-proxy-protocol"].isTrue():
		s.http.add(s.values["use-proxy-protocol"].pos, "real_ip_header", "proxy_protocol")
	case s.values["use-forwarded-headers"].isTrue() || s.values["enable-real-ip"].isTrue():
		s.http.add(v.pos, "real_ip_header", v.text)
		s.http.add(v.pos, "real_ip_recursive", "on")
	default:
		return
	}
	s.http.append(s.trustedProxies()...)
}

func (s *settings) trustedProxies() (list directives) {
	v := s.values["proxy-real-ip-cidr"]
	for _, network := range v.words() {
		list.add(v.pos, "set_real_ip_from", network)
	}
	return list
}

func (s *settings) addRequestHeaders() {
	at := defaultsPos
	received := "$http_" + variableSuffix(s.values["forwarded-for-header"].text)
	s.forwardedFor = "$remote_addr"
	if v := s.values["compute-full-forwarded-for"]; v.isTrue() && s.values["use-forwarded-headers"].isTrue() {
		peer := "$realip_remote_addr"
		if s.values["use-proxy-protocol"].isTrue() {
			peer = "$proxy_protocol_addr"
		}
		s.forwardedFor = "$full_x_forwarded_for"
		s.http.addMap(v.pos, received, s.forwardedFor, "", peer, "default", received+", "+peer)
	}
	for _, h := range [][2]string{
		{"Host", "$best_http_host"},
		{"Upgrade", "$http_upgrade"},
		{"Connection", "$connection_upgrade"},
		{"X-Request-ID", "$req_id"},
		{"X-Real-IP", "$remote_addr"},
		{"X-Forwarded-For", s.forwardedFor},
		{"X-Forwarded-Host", "$best_http_host"},
		{"X-Forwarded-Port", "$pass_port"},
		{"X-Forwarded-Proto", s.scheme()},
		{"X-Forwarded-Scheme", s.scheme()},
		{"X-Scheme", s.scheme()},
		{"X-Original-Forwarded-For", received},
		{"X-Original-Forwarded-Host", "$http_x_forwarded_host"},
		{"Proxy", ""},
	} {
		s.headers.set(at, h[0], h[1])
	}
	s.headers = append(s.headers, s.readHeaders("proxy-set-headers")...)
	s.http.append(s.headers.directives("proxy_set_header")...)
	s.http.append(s.headers.directives("grpc_set_header")...)
}

func (s *settings) addResponseHeaders() {
	var list headers
	if v := s.values["hsts"]; v.isTrue() {
		policy := "max-age=" + s.values["hsts-max-age"].text
		if s.values["hsts-include-subdomains"].isTrue() {
			policy += "; includeSubDomains"
		}
		if s.values["hsts-preload"].isTrue() {
			policy += "; preload"
		}
		s.http.addMap(v.pos, "$scheme", "$k8s_hsts", "https", policy, "default", "$upstream_http_strict_transport_security")
		list.set(v.pos, "Strict-Transport-Security", "$k8s_hsts")
	}
	s.http.append(append(list, s.readHeaders("add-headers")...).responseDirectives()...)
	hidden := s.values["hide-headers"]
	for _, name := range hidden.words() {
		s.http.add(hidden.pos, "proxy_hide_header", name)
	}
}

func (s *settings) addLog() {
	if v := s.values["disable-access-log"]; v.isTrue() {
		s.http.add(v.pos, "access_log", "off")
		delete(s.values, "log-format-upstream") // so that no location sets its variables
		return
	}
	format := s.values["log-format-upstream"]
	escape := "escape=default"
	if s.values["log-format-escape-json"].isTrue() {
		escape = "escape=json"
	}
	var lines []string
	for line := range strings.Lines(format.text) {
		lines = append(lines, ascii.TrimSpace(line))
	}
	s.http.add(format.pos, "log_format", "upstreaminfo", escape, strings.Join(lines, " "))
	s.http.add(format.pos, "access_log", "/dev/stdout", "upstreaminfo")
}
