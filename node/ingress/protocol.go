package ingress

import (
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/ascii"
)

// protocol is how requests reach a backend.
type protocol struct {
	prefix string // of the directives, such as "proxy"
	scheme string
	pos    config.Pos
}

func protocolOf(v value) protocol {
	switch v.text {
	case "FCGI":
		return protocol{prefix: "fastcgi", pos: v.pos}
	case "GRPC", "GRPCS":
		return protocol{prefix: "grpc", scheme: ascii.ToLower(v.text) + "://", pos: v.pos}
	case "AUTO_HTTP":
		return protocol{prefix: "proxy", scheme: "$scheme://", pos: v.pos}
	}
	return protocol{prefix: "proxy", scheme: ascii.ToLower(v.text) + "://", pos: v.pos}
}

// headerDirectives returns the directives that send extra besides the headers of the settings.
func (in *ingress) headerDirectives(extra headers) directives {
	if in.protocol.prefix == "fastcgi" {
		params := fastCGIParams(in.pos, in.settings)
		for _, h := range extra {
			params.set(h.pos, "HTTP_"+ascii.ToUpper(variableSuffix(h.name)), h.value)
		}
		return append(params, in.fastCGIParams...).directives("fastcgi_param")
	}
	if len(extra) == 0 {
		return nil
	}
	all := append(append(headers{}, in.settings.headers...), extra...)
	return all.directives(in.protocol.prefix + "_set_header")
}

func fastCGIParams(at config.Pos, s *settings) (list headers) {
	for _, p := range [][2]string{
		{"GATEWAY_INTERFACE", "CGI/1.1"}, {"REDIRECT_STATUS", "200"}, {"HTTP_PROXY", ""},
		{"REQUEST_METHOD", "$request_method"}, {"REQUEST_URI", "$request_uri"}, {"REQUEST_SCHEME", s.scheme()}, {"HTTPS", "$https"},
		{"QUERY_STRING", "$query_string"}, {"DOCUMENT_URI", "$document_uri"}, {"SCRIPT_NAME", "$fastcgi_script_name"},
		{"CONTENT_TYPE", "$content_type"}, {"CONTENT_LENGTH", "$content_length"},
		{"DOCUMENT_ROOT", "$document_root"}, {"SERVER_SOFTWARE", "nginx/$nginx_version"},
		{"REMOTE_ADDR", "$remote_addr"}, {"REMOTE_PORT", "$remote_port"},
		{"SERVER_ADDR", "$server_addr"}, {"SERVER_PORT", "$pass_port"}, {"SERVER_NAME", "$host"}, {"SERVER_PROTOCOL", "$server_protocol"},
	} {
		list.set(at, p[0], p[1])
	}
	return list
}

func (in *ingress) addFastCGI() {
	if in.protocol.prefix != "fastcgi" {
		return
	}
	if v := in.values["fastcgi-index"]; v.isSet() {
		in.common.add(v.pos, "fastcgi_index", v.text)
	}
	in.fastCGIParams = in.headersFrom(in.values["fastcgi-params-configmap"], template)
}

// addBackendTLS adds the settings for TLS connections to the backend.
func (in *ingress) addBackendTLS() {
	if in.protocol.prefix == "fastcgi" {
		return
	}
	prefix := in.protocol.prefix + "_ssl_"
	for _, name := range []string{"verify-depth", "name", "server-name", "protocols", "ciphers"} {
		switch v := in.values["proxy-ssl-"+name]; {
		case name == "protocols" && v.isSet():
			in.common.add(v.pos, prefix+name, v.words()...)
		case v.isSet():
			in.common.add(v.pos, prefix+variableSuffix(name), v.text)
		}
	}
	verify := in.values["proxy-ssl-verify"]
	v := in.values["proxy-ssl-secret"]
	if !v.isSet() {
		if verify.text == "on" {
			in.reject(verify, `it needs the CA in "proxy-ssl-secret"`)
		}
		return
	}
	secret := findNamed(in, kube.Secrets, v)
	if secret == nil {
		return
	}
	switch ca := in.addSecretFile(secret, "ca.crt"); {
	case ca != "" && verify.text == "on":
		in.common.add(v.pos, prefix+"trusted_certificate", ca)
		in.common.add(verify.pos, prefix+"verify", "on")
	case verify.text == "on":
		in.reject(v, `the Secret has no "ca.crt"`)
	}
	if certificate := in.addSecretFile(secret, "tls.crt"); certificate != "" {
		in.common.add(v.pos, prefix+"certificate", certificate)
		in.common.add(v.pos, prefix+"certificate_key", in.addFile(secret, "tls.key", secret.Data["tls.key"]))
	}
}
