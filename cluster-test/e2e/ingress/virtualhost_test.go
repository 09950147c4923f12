package ingress

import (
	"cmp"
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cluster-test/kubernetes"
)

const annotationPrefix = "nginx.ingress.kubernetes.io/"

// proxy serves Ingresses in front of the application: a controller in Kubernetes, or a manifestProxy.
type proxy interface {
	client() *httpClient
	clientAddr() netip.Addr
	// listenAddr returns the address for a scheme, "http" or "https".
	listenAddr(scheme string) string
	tlsPort() string
	// recorded returns what the pods of a Deployment have recorded under id.
	recorded(deployment, id string) string
	// explainURL returns the output of "weir explain".
	explainURL(url string) string
	accessLog() string
}

// virtualHost is a host name that a test has to itself.
type virtualHost struct {
	t            *testing.T
	host         string
	ingressClass string
	proxy        proxy

	// serviceSuffix selects copies of the Services, so that the affinity and balancing of other hosts do not reach this one.
	serviceSuffix string
}

// do sends a request to the proxy; see parseRequest.
func (s *virtualHost) do(request string) string {
	r := parseRequest(s.expand(request))
	return s.proxy.client().send(s.proxy.listenAddr(r.scheme), s.host, r)
}

func (s *virtualHost) explain(url string) string { return s.proxy.explainURL(s.expand(url)) }

// object builds an Ingress from a description such as "use-regex: true ;; path: /a". Besides annotations, it can have:
//
//	host, path, type  of the rule; the test's host, "/" and Prefix by default. "-" leaves out the host or the whole rule
//	service           SERVICE or SERVICE:PORT, by default web:80
//	fallback          the Service of spec.defaultBackend
//	tls, tls-host     the Secret, and the host for which it is listed if that is another
//	namespace, class  by default "app" and the controller's; "-" for no class
//
// See expand for the words in capitals.
func (s *virtualHost) object(name, description string) (namespace string, _ kubernetes.Object) {
	type object = kubernetes.Object
	fields := map[string]string{
		"host": s.host, "path": "/", "type": "Prefix", "service": "web", "namespace": "app", "class": s.ingressClass, "tls": "", "fallback": "",
		"tls-host": "",
	}
	annotations := map[string]string{}
	for entry := range strings.SplitSeq(s.expand(description), " ;; ") {
		key, value, _ := strings.Cut(entry, ": ")
		switch _, isField := fields[key]; {
		case isField:
			fields[key] = value
		case strings.Contains(key, "/"):
			annotations[key] = value
		case key != "":
			annotations[annotationPrefix+key] = value
		}
	}
	path := object{"path": fields["path"], "pathType": fields["type"], "backend": s.backend(fields["service"])}
	spec := object{}
	if fields["path"] != "-" {
		spec["rules"] = []object{{"host": strings.TrimPrefix(fields["host"], "-"), "http": object{"paths": []object{path}}}}
	}
	if fields["class"] != "-" {
		spec["ingressClassName"] = fields["class"]
	}
	if fields["tls"] != "" {
		spec["tls"] = []object{{"hosts": []string{cmp.Or(fields["tls-host"], fields["host"])}, "secretName": fields["tls"]}}
	}
	if fields["fallback"] != "" {
		spec["defaultBackend"] = s.backend(fields["fallback"])
	}
	metadata := object{"name": name, "annotations": annotations}
	return fields["namespace"], object{"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}
}

// expand replaces words in capitals: HOST with the host, AUTH with the URL of an authentication service, CLIENT with the address of the
// client, SUBNET with its network, and TLSPORT with the port for HTTPS.
func (s *virtualHost) expand(text string) string {
	client := s.proxy.clientAddr()
	return strings.NewReplacer(
		"HOST", s.host,
		"AUTH", "http://other.app.svc.cluster.local:8080/auth",
		"CLIENT", client.String(),
		"SUBNET", netip.PrefixFrom(client, 24).Masked().String(),
		"TLSPORT", s.proxy.tlsPort(),
	).Replace(text)
}

func (s *virtualHost) backend(text string) kubernetes.Object {
	name, port, _ := strings.Cut(text, ":")
	return serviceBackend(name + s.serviceSuffix + ":" + port)
}

func serviceBackend(text string) kubernetes.Object {
	name, port, _ := strings.Cut(text, ":")
	selector := kubernetes.Object{"name": port}
	if n, err := strconv.Atoi(cmp.Or(port, "80")); err == nil {
		selector = kubernetes.Object{"number": n}
	}
	return kubernetes.Object{"service": kubernetes.Object{"name": name, "port": selector}}
}

func (s *virtualHost) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// matches reports whether text matches all regular expressions in want, which " && " separates. One that begins with "!" must not match.
func (s *virtualHost) matches(text, want string) bool {
	want = s.expand(strings.ReplaceAll(want, "HOST", regexp.QuoteMeta(s.host)))
	for pattern := range strings.SplitSeq(want, " && ") {
		pattern, isNegated := strings.CutPrefix(pattern, "!")
		if regexp.MustCompile("(?m)"+pattern).MatchString(text) == isNegated {
			return false
		}
	}
	return true
}

// await waits until the result of probe matches want.
func (s *virtualHost) await(want string, probe func() string) {
	s.t.Helper()
	s.must(harness.WaitFor(s.t.Context(), func() error {
		if got := probe(); !s.matches(got, want) {
			return fmt.Errorf("want %q, got:\n%.1500s", want, got)
		}
		return nil
	}))
}
