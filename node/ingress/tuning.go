package ingress

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// tuningDirectives returns the directives that follow directly from the values in own. inherited supplies the other half of a pair.
func tuningDirectives(known map[string]*setting, own, inherited values, withGRPC bool) (list directives) {
	for _, name := range slices.Sorted(maps.Keys(own)) {
		s := known[name]
		if s.directive == "" {
			continue
		}
		list.add(own[name].pos, s.directive, own[name].words()...)
		if s.isForGRPC && withGRPC {
			list.add(own[name].pos, "grpc_"+strings.TrimPrefix(s.directive, "proxy_"), own[name].words()...)
		}
	}
	get := func(name string) string { return cmp.Or(own[name], inherited[name]).text }
	if v := own.first("proxy-buffers-number", "proxy-buffer-size"); v.isSet() {
		list.add(v.pos, "proxy_buffers", get("proxy-buffers-number"), get("proxy-buffer-size"))
	}
	switch v := own.first("proxy-redirect-from", "proxy-redirect-to"); {
	case !v.isSet():
	case get("proxy-redirect-from") == "off" || get("proxy-redirect-from") == "default" || get("proxy-redirect-to") == "":
		list.add(v.pos, "proxy_redirect", "off") // the default would replace the name of an upstream, which no backend knows
	default:
		list.add(v.pos, "proxy_redirect", get("proxy-redirect-from"), get("proxy-redirect-to"))
	}
	if v := own["use-port-in-redirects"]; v.isSet() {
		list.add(v.pos, "port_in_redirect", v.onOff())
	}
	if v := own["relative-redirects"]; v.isSet() {
		list.add(v.pos, "absolute_redirect", map[bool]string{false: "on", true: "off"}[v.isTrue()])
	}
	return list
}

// withRetries returns own, with the key "retry-non-idempotent" applied to its "proxy-next-upstream".
func (s *settings) withRetries(own values) values {
	v := own["proxy-next-upstream"]
	if !v.isSet() || !s.values["retry-non-idempotent"].isTrue() || strings.Contains(v.text, "non_idempotent") {
		return own
	}
	v.text += " non_idempotent"
	own = maps.Clone(own)
	own[v.name] = v
	return own
}

// addTuning adds the annotations that change how requests are passed on and recorded.
func (in *ingress) addTuning() {
	in.common.append(tuningDirectives(annotationsByName(), in.settings.withRetries(in.values), in.settings.values, in.protocol.prefix == "grpc")...)
	if v := in.values["upstream-vhost"]; v.isSet() {
		in.headers.set(v.pos, "Host", v.text)
	}
	if v := in.values["connection-proxy-header"]; v.isSet() {
		in.headers.set(v.pos, "Connection", v.text)
	}
	in.common.append(in.customHeaders().responseDirectives()...)
	if v := in.values["enable-access-log"]; v.isFalse() {
		in.common.add(v.pos, "access_log", "off")
	}
	in.addTracing()
	reportProxyHost(in.values, &in.findings)
}

func (in *ingress) addTracing() {
	v := in.get("enable-opentelemetry")
	if !v.isTrue() {
		return
	}
	if !in.settings.values["otlp-collector-host"].isSet() {
		in.reject(v, `the ConfigMap has no "otlp-collector-host"`)
		return
	}
	in.common.add(v.pos, "otel_trace", in.settings.sampler)
	trust := in.get("opentelemetry-trust-incoming-span")
	in.common.add(trust.pos, "otel_trace_context", map[bool]string{false: "inject", true: "propagate"}[trust.isTrue()])
	if name := in.get("opentelemetry-operation-name"); name.isSet() {
		in.common.add(name.pos, "otel_span_name", name.text)
	}
}
