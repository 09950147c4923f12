package ingress

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/discovery/kube"
	"github.com/weir-lb/weir/internal/ascii"
)

// header is a header of a request or a response. Its value may have variables.
type header struct {
	name, value string
	pos         config.Pos
}

// headers is a list of headers. A later one replaces an earlier one of the same name.
type headers []header

func (list *headers) set(at config.Pos, name, value string) {
	*list = append(*list, header{name: name, value: value, pos: at})
}

// directives returns a directive such as proxy_set_header for each header that no later one replaces.
func (list headers) directives(name string) (out directives) {
	last := make(map[string]int, len(list))
	for i, h := range list {
		last[ascii.ToLower(h.name)] = i
	}
	for i, h := range list {
		key := ascii.ToLower(h.name)
		isHopByHop := key == "connection" || key == "upgrade"
		if last[key] == i && (!isHopByHop || name != "grpc_set_header") {
			out.add(h.pos, name, h.name, h.value)
		}
	}
	return out
}

// responseDirectives returns the directives that set the headers of a response.
func (list headers) responseDirectives() (out directives) {
	for _, h := range list {
		out.add(h.pos, "more_set_headers", h.name+": "+h.value)
	}
	return out
}

// headersOf returns the entries of a ConfigMap as headers.
func headersOf(source *kube.ConfigMap, valueSyntax syntax, at config.Pos) (list headers, err error) {
	for _, name := range slices.Sorted(maps.Keys(source.Data)) {
		text, err := valueSyntax(ascii.TrimSpace(source.Data[name]))
		if err == nil {
			_, err = headerName(name)
		}
		if err != nil {
			return nil, fmt.Errorf("invalid entry %.100q in the ConfigMap %s: %w", name, source.Metadata, err)
		}
		list.set(at, name, text)
	}
	return list, nil
}

// headersFrom returns the entries of the ConfigMap that an annotation names, if it is set.
func (in *ingress) headersFrom(v value, valueSyntax syntax) headers {
	if !v.isSet() {
		return nil
	}
	source := findNamed(in, kube.ConfigMaps, v)
	if source == nil {
		return nil
	}
	list, err := headersOf(source, valueSyntax, v.pos)
	if err != nil {
		in.reject(v, err.Error())
	}
	for _, h := range list {
		in.variables.addFrom(h.value)
	}
	return list
}

// variableSuffix returns the part of $http_NAME that stands for a header.
func variableSuffix(header string) string { return strings.ReplaceAll(ascii.ToLower(header), "-", "_") }

// takeHeaders removes the directives with the given name from the top level of a snippet, and returns them as headers. A location
// that has one inherits no others, so they must join the whole list.
func takeHeaders(snippet *directives, name string) (list headers) {
	*snippet = slices.DeleteFunc(slices.Clone(*snippet), func(d *config.Directive) bool {
		isHeader := d.Name == name && len(d.Args) == 2 && !d.Open
		if isHeader {
			list.set(d.Pos, d.Args[0], d.Args[1])
		}
		return isHeader
	})
	return list
}
