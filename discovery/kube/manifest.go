package kube

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/weir-lb/weir/internal/ascii"
)

// MaxManifestSize limits the text of one call of ReadManifests, which takes about 30 times as much memory.
const MaxManifestSize = 64 << 20

// templateAction matches what is typical of a template that has not been rendered.
var templateAction = regexp.MustCompile(`\{\{-? *(if |include |\.Values|\.Release)`)

// ReadManifests adds the objects in YAML or JSON text to o, and skips other kinds. The text may have several documents and List
// objects. An object without a namespace gets the given one.
func (o *Objects) ReadManifests(text []byte, namespace string) error {
	if len(text) > MaxManifestSize {
		return fmt.Errorf("the input exceeds %d MiB; split it into several files", MaxManifestSize>>20)
	}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for {
		var document yaml.Node
		err := decoder.Decode(&document)
		if err == nil && len(document.Content) > 0 {
			err = o.readObject(document.Content[0], typeMeta{}, namespace)
		}
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && templateAction.Match(text):
			return fmt.Errorf(`%w; if this is a Helm template, pass the output of "helm template"`, err)
		case err != nil:
			return err
		}
	}
}

type typeMeta struct {
	APIVersion string `yaml:"apiVersion"`
	Kind       string `yaml:"kind"`
}

// readObject reads one object. implied is its type if it names none, as in the lists that the API returns.
func (o *Objects) readObject(node *yaml.Node, implied typeMeta, namespace string) error {
	var header struct {
		typeMeta `yaml:",inline"`
		Items    yaml.Node `yaml:"items"`
	}
	if node.Kind != yaml.MappingNode { // such as a document of comments, or what Helm prints about a download
		return nil
	}
	if err := node.Decode(&header); err != nil {
		return err
	}
	version := cmp.Or(header.APIVersion, implied.APIVersion)
	kind := cmp.Or(header.Kind, implied.Kind)
	if itemKind, isList := strings.CutSuffix(kind, "List"); isList {
		for _, item := range header.Items.Content {
			if err := o.readObject(item, typeMeta{APIVersion: version, Kind: itemKind}, namespace); err != nil {
				return err
			}
		}
		return nil
	}
	switch version + " " + kind {
	case "networking.k8s.io/v1 Ingress":
		return addObject(o, Ingresses, node, namespace)
	case "networking.k8s.io/v1 IngressClass":
		return addObject(o, IngressClasses, node, "")
	case "v1 Service":
		return addObject(o, Services, node, namespace)
	case "v1 Secret":
		return addObject(o, Secrets, node, namespace)
	case "v1 ConfigMap":
		return addObject(o, ConfigMaps, node, namespace)
	case "extensions/v1beta1 Ingress", "networking.k8s.io/v1beta1 Ingress", " Ingress":
		return fmt.Errorf("line %d: the Ingress has the apiVersion %q, but Kubernetes serves only networking.k8s.io/v1", node.Line, version)
	}
	if kind != Ingresses.Name && ascii.EqualFold(kind, Ingresses.Name) {
		return fmt.Errorf(`line %d: the kind %q must be written "Ingress"`, node.Line, kind)
	}
	return nil
}

// addObject decodes an object as the API server would. namespace is empty for a kind that has none.
func addObject[T any](o *Objects, kind *Kind[T], node *yaml.Node, namespace string) error {
	var fields any
	keepScalarsAsText(node)
	if err := node.Decode(&fields); err != nil {
		return err
	}
	object := new(T)
	text, err := json.Marshal(fields)
	if err == nil {
		err = json.Unmarshal(text, object)
	}
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		err = fmt.Errorf("%s has a value of the type %s, which Kubernetes would refuse too; text such as true or 10 needs quotes",
			ascii.ToLower(mismatch.Field), mismatch.Value)
	}
	if err != nil {
		return fmt.Errorf("line %d: invalid %s: %w", node.Line, kind.Name, err)
	}
	ref := kind.RefOf(object)
	ref.Namespace = cmp.Or(ref.Namespace, namespace)
	if namespace == "" {
		ref.Namespace = ""
	}
	if !IsName(ref.Name) || (namespace != "" && !IsName(ref.Namespace)) {
		return fmt.Errorf("line %d: the %s has the invalid name or namespace %.100q", node.Line, kind.Name, ref)
	}
	if secret, ok := any(object).(*Secret); ok {
		secret.mergeStringData()
	}
	kind.In(o)[*ref] = object
	return nil
}

// keepScalarsAsText keeps the decoder from rewriting a date, and makes all keys text, as in the ConfigMap of TCP ports.
func keepScalarsAsText(node *yaml.Node) {
	for i, child := range node.Content {
		isKey := node.Kind == yaml.MappingNode && i%2 == 0 && child.ShortTag() != "!!merge"
		if child.Kind == yaml.ScalarNode && (isKey || child.ShortTag() == "!!timestamp") {
			child.Tag = "!!str"
		}
		keepScalarsAsText(child)
	}
}

func (s *Secret) mergeStringData() {
	for key, value := range s.StringData {
		if s.Data == nil {
			s.Data = map[string][]byte{}
		}
		s.Data[key] = []byte(value)
	}
	s.StringData = nil
}
