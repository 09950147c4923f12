package ingress

import (
	"cmp"
	"crypto/tls"
	"slices"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/node/ingress/ingressmetrics"
)

// MetricLabels tells to which objects the parts of a translation belong.
type MetricLabels struct {
	Hosts        []ingressmetrics.Host
	Certificates []CertificateLabels
}

// CertificateLabels describes an entry of Translation.Certificates.
type CertificateLabels struct {
	ID, Host string
	Secret   kube.Ref // zero for a self-signed certificate
}

// metricLabels must follow build and selectCertificates.
func (m *merger) metricLabels(certificates map[string]*tls.Certificate, cache *keyPairCache) MetricLabels {
	labels := MetricLabels{Hosts: make([]ingressmetrics.Host, 0, len(m.hosts)), Certificates: make([]CertificateLabels, 0, len(certificates))}
	for _, h := range m.hosts {
		for _, server := range h.servers {
			labels.Hosts = append(labels.Hosts, h.metricLabels(server))
		}
	}
	secrets := make(map[*tls.Certificate]kube.Ref, len(cache.current))
	for secret, pair := range cache.current {
		if pair.err == nil {
			secrets[pair.certificate] = secret.Metadata
		}
	}
	for id, certificate := range certificates {
		host := cmp.Or(m.certificates[id].name, ingressmetrics.DefaultHost)
		labels.Certificates = append(labels.Certificates, CertificateLabels{ID: id, Host: host, Secret: secrets[certificate]})
	}
	return labels
}

func (h *host) metricLabels(server string) ingressmetrics.Host {
	result := ingressmetrics.Host{
		ServerName: server,
		Name:       cmp.Or(h.name, ingressmetrics.DefaultHost),
		Aliases:    slices.Clone(h.aliases),
		Routes:     make([]ingressmetrics.Route, len(h.locations)),
	}
	result.Unmatched.Path = "/"
	if h.name != "" && len(h.ingresses) > 0 {
		result.Unmatched.Namespace = h.ingresses[0].ref.Namespace
		result.Unmatched.Ingress = h.ingresses[0].ref.Name
	}
	for i, l := range h.locations {
		r := l.route
		labels := ingressmetrics.Labels{Namespace: r.owner.ref.Namespace, Ingress: r.owner.ref.Name, Service: r.backend.service.Name, Path: r.path}
		if canary := h.canaries[r]; canary != nil {
			labels.Canary = canary.backend.logName()
		}
		result.Routes[i] = ingressmetrics.Route{Location: strings.Join(l.args(), " "), Labels: labels}
	}
	return result
}
