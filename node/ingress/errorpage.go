package ingress

import (
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
)

// addErrorPages fetches the responses for some statuses, and for paths without endpoints, from a default backend.
func (in *ingress) addErrorPages() {
	target := in.settings.defaultBackend
	own := in.values["default-backend"]
	hasOwn := own.isSet() && findNamed(in, kube.Services, own) != nil
	if hasOwn {
		target = resolveFirstPort(in.lookup, refIn(in.ref.Namespace, own.text))
	}
	listed := in.get("custom-http-errors")
	if in.values["enable-custom-http-errors"].isFalse() {
		listed = value{}
	}
	statuses := slices.Compact(slices.Sorted(slices.Values(listed.words())))
	if a, url := in.externalAuth(); url.isSet() && a.get("auth-signin").isSet() {
		statuses = slices.DeleteFunc(statuses, func(status string) bool { return status == "401" })
	}
	switch {
	case len(statuses) == 0:
	case target == nil:
		in.findings.add(listed.name, Different, "without a default backend, these errors keep their status instead of becoming 404")
	case hasOwn && !in.values[listed.name].isSet():
		in.findings.add(own.name, Different, "it also gets the custom-http-errors of the ConfigMap")
	}
	for _, status := range statuses {
		content := one(listed.pos, "return", status)
		if target != nil {
			content = one(listed.pos, "rewrite", "^", "/", "break")
			content.append(in.passToDefaultBackend(listed.pos, target, status)...)
		}
		in.addErrorPage(listed.pos, status, content)
	}
	if len(statuses) > 0 && !in.get("disable-proxy-intercept-errors").isTrue() {
		in.errorPages.add(listed.pos, in.protocol.prefix+"_intercept_errors", "on")
	}
	if hasOwn && !slices.Contains(statuses, "503") {
		in.hasNoEndpointsPage = true
		in.addErrorPage(own.pos, noEndpointsStatus, in.passToDefaultBackend(own.pos, target, "503"))
	}
}

func (in *ingress) addErrorPage(at config.Pos, status string, content directives) {
	name := in.errorPageName(status)
	in.errorPages.add(at, "error_page", status, "=", name)
	in.helpers.addBlock(at, content, "location", name)
}

func (in *ingress) errorPageName(status string) string { return "@error-" + status + "-" + in.id }

// unavailablePage turns noEndpointsStatus back into 503, for a route that shares its upstream with an Ingress that has a page for it.
func (c *serverContext) unavailablePage(in *ingress) directives {
	page := definition{name: in.errorPageName("503")}
	if !slices.ContainsFunc(in.helpers, func(d *config.Directive) bool { return d.Args[0] == page.name }) {
		page.content.addBlock(in.pos, one(in.pos, "return", "503"), "location", page.name)
		c.helpers.add(page)
	}
	return one(in.pos, "error_page", noEndpointsStatus, "=", page.name)
}

// noEndpointsStatus tells a missing endpoint from the other causes of a 503, such as a limit. No client gets it.
const noEndpointsStatus = "590"

// passToDefaultBackend returns the directives that describe an error to a default backend.
func (in *ingress) passToDefaultBackend(at config.Pos, target *backend, status string) directives {
	sent := slices.Clone(in.settings.headers)
	for _, h := range [][2]string{
		{"X-Code", status},
		{"X-Format", "$http_accept"},
		{"X-Original-URI", "$request_uri"},
		{"X-Namespace", "$namespace"},
		{"X-Ingress-Name", "$ingress_name"},
		{"X-Service-Name", "$service_name"},
		{"X-Service-Port", "$service_port"},
	} {
		sent.set(at, h[0], h[1])
		in.variables.addFrom(h[1])
	}
	list := sent.directives("proxy_set_header")
	list.add(at, "proxy_intercept_errors", "off")
	list.add(at, "client_max_body_size", "0") // the error may be about that size
	u := in.settings.plainUpstream(target)
	in.definitions = append(in.definitions, u.definitions...)
	return append(list, u.pass(protocol{prefix: "proxy", scheme: "http://", pos: at})...)
}
