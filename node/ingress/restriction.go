package ingress

import (
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/ascii"
)

// This file has what the administrator can forbid to the authors of Ingresses.

// The annotations by the risk that ingress-nginx assigns to them. That of snippets is critical, and that of the others low.
const (
	highRiskAnnotations = `auth-signin auth-tls-error-page auth-tls-match-cn auth-url mirror-host mirror-target modsecurity-transaction-id
		proxy-ssl-name server-alias upstream-hash-by`
	mediumRiskAnnotations = `affinity-mode allowlist-source-range app-root auth-cache-duration auth-cache-key auth-proxy-set-headers auth-realm
		auth-request-redirect auth-response-headers auth-secret auth-signin-redirect-param auth-tls-secret auth-tls-verify-client
		canary-by-cookie canary-by-header canary-by-header-pattern canary-by-header-value cors-allow-headers cors-allow-methods
		cors-allow-origin cors-expose-headers custom-headers denylist-source-range fastcgi-index fastcgi-params-configmap force-ssl-redirect
		opentelemetry-operation-name permanent-redirect preserve-trailing-slash proxy-body-size proxy-cookie-domain proxy-cookie-path
		proxy-next-upstream proxy-redirect-from proxy-redirect-to proxy-ssl-ciphers proxy-ssl-secret rewrite-target session-cookie-domain
		session-cookie-expires session-cookie-max-age session-cookie-name session-cookie-path temporal-redirect x-forwarded-prefix`
)

// exceedsRisk reports whether the risk of an annotation is above a level, which may be empty.
func exceedsRisk(name, level string) bool {
	switch {
	case level == "" || level == "Critical" || annotationsByName()[name] == nil:
		return false
	case strings.HasSuffix(name, "-snippet"):
		return true
	case slices.Contains(ascii.Fields(highRiskAnnotations), name):
		return level != "High"
	}
	return level == "Low" && slices.Contains(ascii.Fields(mediumRiskAnnotations), name)
}

// forbiddenAnnotations returns the annotations that are too risky or have a word of the blocklist, with the reasons.
func (s *settings) forbiddenAnnotations(object *kube.Ingress) map[string]string {
	reasons := map[string]string{}
	for key, text := range object.Metadata.Annotations {
		name, isOurs := strings.CutPrefix(key, s.AnnotationPrefix+"/")
		if !isOurs {
			continue
		}
		if level := s.values["annotations-risk-level"].text; exceedsRisk(name, level) {
			reasons[name] = "its risk is above " + level + `, the value of the key "annotations-risk-level"`
		}
		for word := range strings.SplitSeq(s.values["annotation-value-word-blocklist"].text, ",") {
			word = ascii.TrimSpace(word)
			if word != "" && strings.Contains(text, word) {
				reasons[name] = `it contains "` + word + `", which the key "annotation-value-word-blocklist" forbids`
			}
		}
	}
	return reasons
}

// forbid closes the Ingress, even if the subject is no access rule.
func (in *ingress) forbid(subject, reason string) {
	in.findings = slices.DeleteFunc(in.findings, func(f Finding) bool { return f.Subject == subject && f.Outcome == Ignored })
	in.findings.add(subject, Closed, "%s", reason)
	in.isClosed = true
}

// applyRestrictions closes an Ingress that has a forbidden annotation or Service.
func (in *ingress) applyRestrictions(forbidden map[string]string) {
	for _, name := range slices.Sorted(maps.Keys(forbidden)) {
		in.forbid(name, forbidden[name])
	}
	for _, object := range in.lookup.found {
		if service, _ := object.(*kube.Service); in.settings.DisableExternalNames && service != nil && service.Spec.Type == "ExternalName" {
			in.forbid("spec", "it uses an ExternalName Service, which --disable-svc-external-name forbids")
		}
	}
}

// customHeaders returns the response headers of the annotation, if the ConfigMap allows them.
func (in *ingress) customHeaders() headers {
	v := in.values["custom-headers"]
	list := in.headersFrom(v, literal)
	allowed := in.settings.values["global-allowed-response-headers"].words()
	for _, h := range list {
		if len(allowed) > 0 && !slices.ContainsFunc(allowed, func(name string) bool { return ascii.EqualFold(name, h.name) }) {
			in.forbid(v.name, `the key "global-allowed-response-headers" does not list `+h.name)
			return nil
		}
	}
	return list
}
