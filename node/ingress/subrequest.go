package ingress

// subrequestTo returns the content of an internal location that passes requests to a URL. The URL goes through a variable, so that
// its host is resolved for each request, and a reload never waits for DNS.
func subrequestTo(url value, variable string, checksDestination bool) directives {
	at := url.pos
	list := one(at, "internal")
	list.add(at, "client_max_body_size", "0")
	list.add(at, "proxy_ssl_server_name", "on")
	// An inherited error page could turn a refusal into a 200. A block that names one inherits none.
	list.add(at, "proxy_intercept_errors", "off")
	list.add(at, "error_page", "599", "=500", "/")
	if checksDestination {
		list.add(at, "proxy_allow_upstream", allowedDestinationVariable)
	}
	list.add(at, "set", variable, url.text)
	list.add(at, "proxy_pass", variable)
	return list
}

func (in *ingress) addMirror() {
	target := in.values["mirror-target"]
	if !target.isSet() {
		return
	}
	host, _ := splitURL(target.text)
	sent := headers{{name: "Host", value: host, pos: target.pos}, {name: "Proxy", pos: target.pos}}
	if v := in.values["mirror-host"]; v.isSet() {
		sent.set(v.pos, "Host", v.text)
	}
	content := subrequestTo(target, "$k8s_mirror_url", true)
	path := "/_mirror-" + in.id
	in.common.add(target.pos, "mirror", path)
	if v := in.values["mirror-request-body"]; v.text == "off" {
		in.common.add(v.pos, "mirror_request_body", "off")
		content.add(v.pos, "proxy_pass_request_body", "off")
		sent.set(v.pos, "Content-Length", "")
	}
	in.helpers.addBlock(target.pos, append(content, sent.directives("proxy_set_header")...), "location", "=", path)
}
