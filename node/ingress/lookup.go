package ingress

import (
	"fmt"
	"strings"

	"github.com/weir-lb/weir/discovery/kube"
)

// Dependency names an object that a translation has looked up, whether or not it exists.
type Dependency struct {
	Kind string
	Ref  kube.Ref
}

// lookup finds objects, and records which.
type lookup struct {
	objects *kube.Objects
	// isPartial makes up the Services, Secrets and ConfigMaps of a kind that objects lacks entirely, as manifests often do.
	isPartial bool
	found     map[Dependency]any // a nil pointer for a missing object
}

func newLookup(objects *kube.Objects, isPartial bool) *lookup {
	return &lookup{objects: objects, isPartial: isPartial, found: map[Dependency]any{}}
}

// find returns an object, or nil. isAssumed reports whether a missing one should be taken to exist.
func find[T any](l *lookup, kind *kube.Kind[T], ref kube.Ref) (object *T, isAssumed bool) {
	all := kind.In(l.objects)
	l.found[Dependency{Kind: kind.Name, Ref: ref}] = all[ref]
	return all[ref], l.isPartial && len(all) == 0
}

// isCurrent reports whether each lookup would have the same result in objects.
func (l *lookup) isCurrent(objects *kube.Objects) bool {
	for d, old := range l.found {
		var current any
		switch d.Kind {
		case kube.Services.Name:
			current = objects.Services[d.Ref]
		case kube.Secrets.Name:
			current = objects.Secrets[d.Ref]
		case kube.ConfigMaps.Name:
			current = objects.ConfigMaps[d.Ref]
		}
		if current != old {
			return false
		}
	}
	return true
}

// refIn returns the object that text, in the syntax objectName, names. namespace is the default.
func refIn(namespace, text string) kube.Ref {
	if namespace, name, isQualified := strings.Cut(text, "/"); isQualified {
		return kube.Ref{Namespace: namespace, Name: name}
	}
	return kube.Ref{Namespace: namespace, Name: text}
}

// findNamed returns the object that an annotation names, if the Ingress may use its namespace. Otherwise it rejects the
// annotation and returns nil. It also returns nil, without rejecting it, for an object that is assumed to exist.
func findNamed[T any](in *ingress, kind *kube.Kind[T], v value) *T {
	ref := refIn(in.ref.Namespace, v.text)
	if ref.Namespace != in.ref.Namespace && kind.Name == kube.Services.Name {
		in.reject(v, fmt.Sprintf("the %s %s is in another namespace", kind.Name, ref))
		return nil
	}
	if !in.mayUseNamespace(ref.Namespace) {
		in.reject(v, fmt.Sprintf("the %s %s is in another namespace; the key %q allows that", kind.Name, ref, crossNamespaceKey))
		return nil
	}
	object, isAssumed := find(in.lookup, kind, ref)
	switch {
	case object != nil:
	case isAssumed:
		in.findings.add(v.name, Warning, "not checked: the input has no %ss, so %s is assumed to exist", kind.Name, ref)
	default:
		in.reject(v, fmt.Sprintf("the %s %s does not exist", kind.Name, ref))
	}
	return object
}

// addSecretFile makes one key of a Secret available to directives, and returns its file name, or "" if the key is missing.
func (in *ingress) addSecretFile(secret *kube.Secret, key string) string {
	if len(secret.Data[key]) == 0 {
		return ""
	}
	return in.addFile(secret, key, secret.Data[key])
}

func (in *ingress) addFile(secret *kube.Secret, key string, data []byte) string {
	name := "secrets/" + secret.Metadata.String() + "/" + key
	if in.files == nil {
		in.files = map[string][]byte{}
	}
	in.files[name] = data
	return name
}
