package harness

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v2"

	"github.com/weir-lb/weir/discovery/dnstest"
	"github.com/weir-lb/weir/internal/testing/registry"
)

// DiscoveryConf returns a configuration whose upstream servers are resolved through ns.
func DiscoveryConf(ns *dnstest.Server, lines string) string {
	return `resolver ` + ns.Addr + ` ipv6=off valid=1s; resolver_timeout 2s;
	upstream app { zone app 64k; ` + lines + ` }
	server { listen LISTEN; location / { proxy_pass http://app; } }`
}

// ARecords returns a DNS response with A records in random order and a TTL of 1 s.
func ARecords(name string, addrs ...string) dnstest.Response {
	var r dnstest.Response
	for _, a := range addrs {
		r.Records = append(r.Records, name+". 1 IN A "+a)
	}
	r.Shuffle = true
	return r
}

// KubernetesObject holds the fields of a Kubernetes object that the test needs.
type KubernetesObject struct {
	Text string `yaml:"-"` // the YAML document
	Kind string
	Data map[string]string
	Spec struct {
		Replicas int
		Template struct {
			Spec struct {
				Containers []struct {
					Env []struct{ Name, Value string }
				}
			}
		}
	}
}

// ReadKubernetesExample returns the example's Kubernetes objects by kind.
func ReadKubernetesExample(t *testing.T) map[string]KubernetesObject {
	t.Helper()
	text, err := os.ReadFile(RepoRoot + "/examples/kubernetes/weir.yaml")
	if err != nil {
		t.Fatal(err)
	}
	objects := map[string]KubernetesObject{}
	for part := range strings.SplitSeq(string(text), "\n---\n") {
		o := KubernetesObject{Text: part}
		if err := yaml.Unmarshal([]byte(part), &o); err != nil {
			t.Fatal(err)
		}
		objects[o.Kind] = o
	}
	for _, kind := range []string{"ConfigMap", "Service", "PodDisruptionBudget", "NetworkPolicy", "StatefulSet", "ServiceAccount", "Role", "RoleBinding"} {
		if _, there := objects[kind]; !there {
			t.Errorf("there is no %s", kind)
		}
	}
	return objects
}

// NewRegistryCertificate returns a self-signed certificate for addr and kubernetes.default.svc, as PEM and as a configuration
// for both sides. It serves as the CA, the server certificate and the client certificate.
func NewRegistryCertificate(t *testing.T, addr netip.Addr) (certPEM, keyPEM []byte, conf *tls.Config) {
	key, keyErr := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true,
		IPAddresses: []net.IP{addr.AsSlice()}, DNSNames: []string{"kubernetes.default.svc"},
	}
	template.Subject.CommonName = "registry"
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	keyDER, err := x509.MarshalECPrivateKey(key)
	err = errors.Join(keyErr, certErr, err)
	if err != nil {
		t.Fatal(err)
	}
	certPEM = pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})
	keyPEM = pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: keyDER})
	conf = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{{Certificate: [][]byte{cert}, PrivateKey: key}}}
	conf.RootCAs.AppendCertsFromPEM(certPEM)
	return certPEM, keyPEM, conf
}

// StartFakeRegistry serves a registry with TLS and a token, and returns the discovery block for it.
func StartFakeRegistry(t *testing.T, kind string) (*registry.Server, string) {
	t.Helper()
	r := &registry.Server{}
	dir := t.TempDir()
	r.RequireToken("secret")
	server := httptest.NewTLSServer(r)
	t.Cleanup(func() {
		r.SetCustomResponseHandler(http.NotFound) // ends the watches
		server.Close()
	})
	for name, text := range map[string][]byte{
		"token":  []byte("secret\n"),
		"ca.pem": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return r, fmt.Sprintf("discovery %s { address %s; token_file %s/token; trusted_certificate %[3]s/ca.pem; timeout 1m; }", kind, server.URL, dir)
}

// StartEndpoints starts backends on 127.0.0.1 to 127.0.0.n that respond with their IP address.
func StartEndpoints(t *testing.T, n int) (list []registry.Endpoint) {
	t.Helper()
	var hosts []string
	for i := range n {
		hosts = append(hosts, fmt.Sprint("127.0.0.", 1+i))
	}
	port, _ := StartBackendsOnOnePort(t, hosts...)
	for _, host := range hosts {
		list = append(list, registry.Endpoint{Addr: netip.MustParseAddrPort(host + ":" + port)})
	}
	return list
}
