// Package kube has the Kubernetes objects that the Ingress controller reads, with only the fields that it needs. It reads them from
// manifests (manifest.go), and finds the API server in a kubeconfig file (kubeconfig.go). The field names match those of the API's
// JSON, ignoring case.
package kube

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Ref identifies an object of a known kind. The Namespace of an IngressClass is empty.
type Ref struct{ Namespace, Name string }

// ParseRef parses NAMESPACE/NAME.
func ParseRef(text string) (Ref, error) {
	namespace, name, _ := strings.Cut(text, "/")
	if !IsName(namespace) || !IsName(name) {
		return Ref{}, fmt.Errorf("%.100q is not NAMESPACE/NAME", text)
	}
	return Ref{Namespace: namespace, Name: name}, nil
}

// String returns NAMESPACE/NAME.
func (r Ref) String() string { return r.Namespace + "/" + r.Name }

// IsName reports whether text can be the name of an object: a DNS name in lower case.
func IsName(text string) bool {
	const maxLength = 253
	for label := range strings.SplitSeq(text, ".") {
		if label == "" || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" || strings.Trim(label, "-") != label {
			return false
		}
	}
	return len(text) <= maxLength
}

// Ingress is an Ingress of networking.k8s.io/v1.
type Ingress struct {
	Metadata struct {
		Ref
		UID               string
		CreationTimestamp time.Time
		Annotations       map[string]string
	}
	Spec struct {
		IngressClassName string
		DefaultBackend   *Backend
		TLS              []TLS
		Rules            []Rule
	}
	Status LoadBalancerStatus
}

// TLS names the certificate of some hosts.
type TLS struct {
	Hosts      []string
	SecretName string
}

// Rule holds the paths of a host.
type Rule struct {
	Host string
	HTTP struct{ Paths []Path }
}

// Path routes requests to a backend.
type Path struct {
	Path, PathType string
	Backend        Backend
}

// Backend is a port of a Service. The name is empty for a backend of another kind.
type Backend struct {
	Service struct {
		Name string
		Port PortRef
	}
}

// PortRef selects a port of a Service by its name or its number.
type PortRef struct {
	Name   string
	Number int
}

// String returns the name or the number.
func (p PortRef) String() string {
	if p.Name != "" {
		return p.Name
	}
	return strconv.Itoa(p.Number)
}

// LoadBalancerStatus is the status of an Ingress or a Service.
type LoadBalancerStatus struct {
	LoadBalancer struct {
		Ingress []Address `json:"ingress"`
	} `json:"loadBalancer"`
}

// Address is an address at which clients reach a load balancer.
type Address struct {
	IP       string `json:"ip,omitempty"`
	Hostname string `json:"hostname,omitempty"`
}

// IngressClass is an IngressClass of networking.k8s.io/v1.
type IngressClass struct {
	Metadata Ref
	Spec     struct{ Controller string }
}

// Service is a Service of the core API.
type Service struct {
	Metadata Ref
	Spec     struct {
		Type, ClusterIP, ExternalName string
		ExternalIPs                   []string
		Ports                         []ServicePort
	}
	Status LoadBalancerStatus
}

// ServicePort is a port of a Service.
type ServicePort struct {
	Name, Protocol string
	Port           int
	TargetPort     TargetPort
	TargetPortName string `json:"-"` // if the pod's port is named
}

// UnmarshalJSON implements json.Unmarshaler.
func (p *ServicePort) UnmarshalJSON(text []byte) error {
	type plain ServicePort
	var target struct{ TargetPort any }
	if err := json.Unmarshal(text, &target); err != nil {
		return err
	}
	p.TargetPortName, _ = target.TargetPort.(string)
	return json.Unmarshal(text, (*plain)(p))
}

// TargetPort is the number of a pod's port, or 0 if it is named.
type TargetPort int

// UnmarshalJSON implements json.Unmarshaler.
func (p *TargetPort) UnmarshalJSON(text []byte) error {
	if len(text) > 0 && text[0] == '"' {
		*p = 0
		return nil
	}
	return json.Unmarshal(text, (*int)(p))
}

// Secret is a Secret of the core API.
type Secret struct {
	Metadata   Ref
	Data       map[string][]byte
	StringData map[string]string // only in a manifest; ReadManifests moves it to Data
}

// ConfigMap is a ConfigMap of the core API.
type ConfigMap struct {
	Metadata Ref
	Data     map[string]string
}
