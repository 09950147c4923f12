package kube

import (
	"maps"
	"net/url"
)

// Objects holds objects by kind. The objects are immutable.
type Objects struct {
	Ingresses      map[Ref]*Ingress
	IngressClasses map[Ref]*IngressClass
	Services       map[Ref]*Service
	Secrets        map[Ref]*Secret
	ConfigMaps     map[Ref]*ConfigMap
}

// NewObjects returns an empty set.
func NewObjects() *Objects {
	return &Objects{
		Ingresses:      map[Ref]*Ingress{},
		IngressClasses: map[Ref]*IngressClass{},
		Services:       map[Ref]*Service{},
		Secrets:        map[Ref]*Secret{},
		ConfigMaps:     map[Ref]*ConfigMap{},
	}
}

// Clone returns a set with the same objects.
func (o *Objects) Clone() *Objects {
	return &Objects{
		Ingresses:      maps.Clone(o.Ingresses),
		IngressClasses: maps.Clone(o.IngressClasses),
		Services:       maps.Clone(o.Services),
		Secrets:        maps.Clone(o.Secrets),
		ConfigMaps:     maps.Clone(o.ConfigMaps),
	}
}

// Kind describes where the API and a set keep the objects of type T.
type Kind[T any] struct {
	Name     string
	Selector url.Values // leaves out objects that are large and never needed
	In       func(*Objects) map[Ref]*T
	RefOf    func(*T) *Ref

	group, resource string
}

// Path returns the path of the objects of a namespace, or of all if that is empty.
func (k *Kind[T]) Path(namespace string) string {
	if namespace == "" {
		return k.group + "/" + k.resource
	}
	return k.group + "/namespaces/" + namespace + "/" + k.resource
}

const (
	coreGroup       = "/api/v1"
	networkingGroup = "/apis/networking.k8s.io/v1"
)

// The kinds of Objects.
var (
	Ingresses = &Kind[Ingress]{
		Name:     "Ingress",
		In:       func(o *Objects) map[Ref]*Ingress { return o.Ingresses },
		RefOf:    func(x *Ingress) *Ref { return &x.Metadata.Ref },
		group:    networkingGroup,
		resource: "ingresses",
	}
	IngressClasses = &Kind[IngressClass]{
		Name:     "IngressClass",
		In:       func(o *Objects) map[Ref]*IngressClass { return o.IngressClasses },
		RefOf:    func(x *IngressClass) *Ref { return &x.Metadata },
		group:    networkingGroup,
		resource: "ingressclasses",
	}
	Services = &Kind[Service]{
		Name:     "Service",
		In:       func(o *Objects) map[Ref]*Service { return o.Services },
		RefOf:    func(x *Service) *Ref { return &x.Metadata },
		group:    coreGroup,
		resource: "services",
	}
	Secrets = &Kind[Secret]{
		Name:     "Secret",
		Selector: url.Values{"fieldSelector": {"type!=helm.sh/release.v1,type!=kubernetes.io/service-account-token,type!=kubernetes.io/dockerconfigjson"}},
		In:       func(o *Objects) map[Ref]*Secret { return o.Secrets },
		RefOf:    func(x *Secret) *Ref { return &x.Metadata },
		group:    coreGroup,
		resource: "secrets",
	}
	ConfigMaps = &Kind[ConfigMap]{
		Name:     "ConfigMap",
		Selector: url.Values{"labelSelector": {"owner!=helm,OWNER!=TILLER"}},
		In:       func(o *Objects) map[Ref]*ConfigMap { return o.ConfigMaps },
		RefOf:    func(x *ConfigMap) *Ref { return &x.Metadata },
		group:    coreGroup,
		resource: "configmaps",
	}
)
