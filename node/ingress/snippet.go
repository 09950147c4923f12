package ingress

import (
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
)

// snippetDirectives lists what the snippets of an Ingress may use. None of these names a file, a socket, an API or an upstream.
const snippetDirectives = `
	absolute_redirect add_header add_header_inherit add_trailer allow auth_basic auth_delay auth_request auth_request_set auth_require break
	brotli brotli_comp_level brotli_min_length brotli_types charset chunked_transfer_encoding client_body_buffer_size client_body_timeout
	client_max_body_size default_type deny empty_gif error_page etag expires fastcgi_param fastcgi_read_timeout fastcgi_split_path_info
	grpc_buffer_size grpc_connect_timeout grpc_hide_header grpc_read_timeout grpc_send_timeout grpc_set_header grpc_socket_keepalive
	grpc_next_upstream grpc_next_upstream_tries grpc_ssl_ciphers grpc_ssl_name grpc_ssl_protocols grpc_ssl_server_name
	gunzip gzip gzip_comp_level gzip_disable gzip_http_version gzip_min_length gzip_proxied gzip_types gzip_vary if internal
	keepalive_requests keepalive_time keepalive_timeout limit_conn limit_conn_status limit_except limit_rate limit_rate_after limit_req
	limit_req_status location log_not_found more_clear_headers more_clear_input_headers more_set_headers more_set_input_headers
	port_in_redirect proxy_buffer_size proxy_buffering proxy_buffers proxy_busy_buffers_size proxy_connect_timeout proxy_cookie_domain
	proxy_cookie_flags proxy_cookie_path proxy_hide_header proxy_http_version proxy_ignore_client_abort proxy_ignore_headers
	proxy_intercept_errors proxy_max_temp_file_size proxy_method proxy_next_upstream proxy_next_upstream_timeout proxy_next_upstream_tries
	proxy_pass_header proxy_pass_request_body proxy_pass_request_headers proxy_read_timeout proxy_redirect proxy_request_buffering
	proxy_send_timeout proxy_set_header proxy_socket_keepalive proxy_ssl_ciphers proxy_ssl_name proxy_ssl_protocols
	proxy_ssl_server_name proxy_ssl_session_reuse real_ip_header real_ip_recursive
	return rewrite satisfy send_timeout server_name_in_redirect server_tokens set set_escape_uri set_real_ip_from set_unescape_uri
	sub_filter sub_filter_last_modified sub_filter_once sub_filter_types valid_referers zstd zstd_comp_level zstd_min_length zstd_types`

// connectionDirectives are allowed too, except in the default server, whose values apply to the connections of all hosts.
const connectionDirectives = `client_header_buffer_size client_header_timeout ignore_invalid_headers large_client_header_buffers ssl_protocols
	underscores_in_headers`

// maxSnippetLength limits one snippet, in bytes.
const maxSnippetLength = 64 << 10

// readSnippet parses and checks the snippet of an annotation, if it is set.
func (in *ingress) readSnippet(name string) directives {
	v := in.values[name]
	if !v.isSet() {
		return nil
	}
	if !in.settings.values["allow-snippet-annotations"].isTrue() {
		in.reject(v, `snippets are off; the key "allow-snippet-annotations" of the controller's ConfigMap allows them`)
		return nil
	}
	if len(v.text) > maxSnippetLength {
		in.reject(v, "the snippet is longer than 64 KiB")
		return nil
	}
	list, err := config.ParseSnippet(v.pos.File, v.text)
	allowed := ascii.Fields(snippetDirectives)
	if !slices.Contains(in.hosts, "") {
		allowed = append(allowed, ascii.Fields(connectionDirectives)...)
	}
	mayProxy := name != "auth-snippet" && in.settings.values[snippetProxyKey].isTrue()
	if mayProxy {
		allowed = append(allowed, "proxy_pass")
	}
	directives(list).walk(func(d *config.Directive) {
		if err == nil {
			err = checkSnippetDirective(d, allowed)
		}
	})
	if err == nil && mayProxy {
		list, err = in.confineProxyPasses(list, name == "server-snippet")
	}
	if err != nil {
		in.reject(v, messageOf(err))
		return nil
	}
	return in.shareNetworkLists(list)
}

func checkSnippetDirective(d *config.Directive, allowed []string) error {
	isLogOff := d.Name == "access_log" && slices.Equal(d.Args, []string{"off"})
	if d.Name == "proxy_pass" && !slices.Contains(allowed, d.Name) {
		return d.Pos.Errorf(`"proxy_pass" is not allowed; the key %q allows it in configuration-snippet and server-snippet`, snippetProxyKey)
	}
	if !isLogOff && !slices.Contains(allowed, d.Name) {
		return d.Pos.Errorf("the directive %.60q is not allowed in a snippet", d.Name)
	}
	for _, arg := range d.Args {
		if reservedName.MatchString(arg) || strings.Contains(ascii.ToLower(arg), "k8s_") {
			return d.Pos.Errorf(`%q uses a reserved name, which begins with "k8s_" or "acme_certificate"`, d.Name)
		}
	}
	switch {
	case d.Name == "if" && !strings.HasPrefix(strings.TrimPrefix(strings.Join(d.Args, ""), "("), "$"):
		return d.Pos.Errorf(`the condition of "if" must test a variable, not a file`)
	case d.Name == "set_real_ip_from" && len(d.Args) == 1: // a host name would make each reload wait for DNS
		if _, err := network(d.Args[0]); err != nil {
			return d.Pos.Errorf(`invalid "set_real_ip_from": %v`, err)
		}
	case d.Name == "location" && len(d.Args) > 0 && isHelperLocation(d.Args[len(d.Args)-1]):
		return d.Pos.Errorf("the name of the location is reserved")
	}
	return nil
}

// isHelperLocation reports whether a path or a name could be that of one of policy.helpers.
func isHelperLocation(pattern string) bool {
	contains := func(part string) bool { return strings.Contains(pattern, part) }
	return slices.ContainsFunc([]string{"/_external-auth-", "/_mirror-", "@signin-", "@error-", "@client-certificate-"}, contains)
}

func (in *ingress) addSnippets() {
	own := in.readSnippet("configuration-snippet")
	in.snippetPass = own.filter(func(d *config.Directive) bool {
		return d.Name == "proxy_pass" || d.Name == "proxy_allow_upstream" || d.Name == "resolver"
	})
	in.snippet = slices.Concat(own, in.settings.pathSnippet)
	if v := in.values["custom-headers"]; v.isSet() { // they override the headers of snippets
		in.snippet.append(in.common.filter(func(d *config.Directive) bool { return d.Pos == v.pos })...)
		in.common = in.common.filter(func(d *config.Directive) bool { return d.Pos != v.pos })
	}
	in.headers = append(in.headers, takeHeaders(&in.snippet, in.protocol.prefix+"_set_header")...)
	in.serverSnippet = withoutRequestHeaders(in.readSnippet("server-snippet"))
	in.snippetScope = scopeOfSnippet(in.annotationText("server-snippet"), in.pos)
	if v := in.values["auth-snippet"]; v.isSet() && !in.values["auth-url"].isSet() {
		in.findings.add(v.name, Ignored, `it has no effect without "auth-url"`)
	}
}

// withoutRequestHeaders removes the directives of a server's snippet that would replace the headers for the backends. They have no
// effect in ingress-nginx either.
func withoutRequestHeaders(snippet directives) directives {
	takeHeaders(&snippet, "proxy_set_header")
	takeHeaders(&snippet, "grpc_set_header")
	return snippet
}
