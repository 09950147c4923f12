package config

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestDiscoveryConfig(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`stream { upstream db { zone db; prefer_locality min_servers=2; server pg discovery=kubernetes namespace=data port=sql ip_family=ipv6; } }
		http { upstream app { zone app; server web discovery=east tag=v2 tag=a,v2 datacenter=dc2 locality=z1; } }
		locality z1; discovery kubernetes { }
		discovery consul east { address https://[fd00::1]:8501/; token_file token; timeout 3s; }
		discovery kubernetes remote { address https://k8s.example; not_found keep; }`)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []DiscoveryProvider{
		{Kind: Kubernetes, Name: "kubernetes", Address: "kubernetes.default.svc:443", TLS: true, Timeout: 10 * time.Second,
			TokenFile: serviceAccountDir + "token", TrustedCertificate: serviceAccountDir + "ca.crt", NamespaceFile: serviceAccountDir + "namespace"},
		{Kind: Consul, Name: "east", Address: "[fd00::1]:8501", TLS: true, Timeout: 3 * time.Second, TokenFile: "/etc/weir/token", LocalityMeta: "zone"},
		{Kind: Kubernetes, Name: "remote", Address: "k8s.example:443", TLS: true, Timeout: 10 * time.Second, KeepNotFound: true}, // without the pod's token
	} {
		got := *cfg.FindProvider(want.Name)
		got.Pos = (Pos{})
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	var text []byte
	for _, u := range cfg.Upstreams() {
		line := u.Servers[0].Line()
		text = AppendServerLine(text, &line)
	}
	if want := "server web discovery=east tag=a,v2 datacenter=dc2 locality=z1;\n" +
		"server pg discovery=kubernetes namespace=data port=sql ip_family=ipv6;\n"; string(text) != want {
		t.Errorf("got %s", text)
	}
}

func TestDiscoveryConfigErrors(t *testing.T) {
	t.Parallel()
	upstream := func(lines string) string {
		return "discovery consul { address http://127.0.0.1:1; } discovery kubernetes { } http { upstream app { " + lines + " } }"
	}
	block := func(text string) string { return text + " http { }" }
	for text, want := range map[string]string{
		block("discovery etcd { }"):                                            `unknown discovery provider "etcd"`,
		block("discovery consul { }"):                                          `no "address" is defined`,
		block("discovery kubernetes { } discovery consul kubernetes { }"):      `duplicate discovery provider "kubernetes"`,
		block("discovery consul { address 127.0.0.1:8500; }"):                  "expected http://HOST[:PORT]",
		block("discovery consul { address http://user@host/v1; }"):             "expected http://HOST[:PORT]",
		block("discovery consul { address http://a; trusted_certificate c; }"): `does not begin with "https://"`,
		block("discovery kubernetes { certificate c; }"):                       "must be used together",
		block("discovery kubernetes { token_file $a; }"):                       "must not be empty or contain variables",
		block("discovery kubernetes { locality_meta a; }"):                     `unknown directive "locality_meta"`,
		block("discovery kubernetes { not_found on; }"):                        `it must be "keep" or "remove"`,
		upstream("zone z; server web discovery=consul ip_family=4;"):           `invalid parameter "ip_family=4"`,
		upstream("server 10.0.0.1 ip_family=ipv4;"):                            `requires the "discovery" parameter`,
		block("locality 'a b';"):                                               "invalid value",
		upstream("zone z; server web discovery=nomad;"):                        `unknown discovery provider "nomad"`,
		upstream("server web discovery=consul;"):                               `requires a "zone" directive`,
		upstream("zone z; server web:80 discovery=consul;"):                    "may not have a port",
		upstream("zone z; server .. discovery=consul;"):                        "invalid",
		upstream("zone z; server web,a=b discovery=kubernetes;"):               "invalid",
		upstream("zone z; server web.shop discovery=kubernetes;"):              `the namespace as "namespace="`,
		upstream("zone z; server web discovery=kubernetes namespace=../x;"):    `invalid parameter "namespace=../x"`,
		upstream("zone z; server web discovery=consul resolve;"):               "cannot be combined",
		upstream("zone z; server web discovery=consul tag=;"):                  `invalid parameter "tag="`,
		upstream("zone z; server web discovery=consul port=http;"):             "apply only to Kubernetes",
		upstream("zone z; server web discovery=kubernetes tag=a;"):             "apply only to Consul",
		upstream("server 10.0.0.1 tag=a;"):                                     `"tag=a" requires the "discovery" parameter`,
		upstream("server 10.0.0.1; prefer_locality min_available=101%;"):       "invalid parameter",
		upstream("ip_hash; server 10.0.0.1; prefer_locality;"):                 `cannot be combined with "hash" or "ip_hash"`,
	} {
		if _, err := loadText(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

// Neither the API nor a state file can select a provider.
func TestDiscoveryOnlyInConfigFile(t *testing.T) {
	t.Parallel()
	_, addErr := new(Upstream).ParseServer([]string{"web", "discovery=consul"})
	_, editErr := new(Upstream).ParseEdit([]string{"discovery=consul"})
	_, stateErr := Load(Options{File: "/weir.conf", ReadFile: func(name string) ([]byte, error) {
		if name == "/app.state" {
			return []byte("server web discovery=consul;"), nil
		}
		return []byte("discovery consul { address http://127.0.0.1:1; } http { upstream app { zone z; state app.state; } }"), nil
	}})
	for _, err := range []error{addErr, editErr, stateErr} {
		if err == nil || !strings.Contains(err.Error(), `parameter "discovery" can only be set in the configuration file`) {
			t.Error(err)
		}
	}
}
