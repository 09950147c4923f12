package admin

import (
	"cmp"
	"encoding"
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/jsonrename"
	"github.com/weir-lb/weir/node/capability"
)

// Object is a JSON object in an OpenAPI document.
type Object = map[string]any

func (t *Table) handleOpenAPI(r *Request, _ None) (Object, error) {
	paths := map[string]Object{}
	for _, spec := range t.Specs() {
		operation := OpenAPIOperation(&spec, nil, reflect.TypeFor[ErrorBody]())
		operation["x-weir-role"] = spec.Role
		operation["x-weir-right"] = spec.Right
		if spec.Body != reflect.TypeFor[None]() {
			operation["requestBody"] = Object{"required": true, "content": contentOf(spec.Body, nil, false)}
		}
		path := strings.Replace(spec.Path, "...", "", 1)
		if paths[path] == nil {
			paths[path] = Object{}
		}
		paths[path][strings.ToLower(spec.Method)] = operation
	}
	return OpenAPIDocument(r, Object{"title": "weir admin API", "version": Version}, paths), nil
}

// OpenAPIDocument returns the document that responds to r.
func OpenAPIDocument(r *Request, info Object, paths map[string]Object) Object {
	base := strings.TrimSuffix(strings.TrimSuffix(r.URL.Path, "/"), "/openapi")
	return Object{"openapi": "3.0.3", "info": info, "servers": []Object{{"url": base}}, "paths": paths}
}

// OpenAPIOperation describes the parameters and the responses of an operation.
func OpenAPIOperation(spec *Spec, names jsonrename.Names, errorBody reflect.Type) Object {
	success := strconv.Itoa(cmp.Or(spec.SuccessStatus, http.StatusOK))
	operation := Object{
		"summary": spec.Summary,
		"responses": Object{
			success:   Object{"description": spec.Summary, "content": contentOf(spec.Response, names, true)},
			"default": Object{"description": "Error", "content": contentOf(errorBody, names, true)},
		},
	}
	var parameters []Object
	text := Object{"type": "string"}
	for segment := range strings.SplitSeq(spec.Path, "/") {
		if name := PathParam(segment); name != "" {
			parameters = append(parameters, Object{"name": name, "in": "path", "required": true, "schema": text})
		}
	}
	for _, name := range spec.QueryParams() {
		parameters = append(parameters, Object{"name": name, "in": "query", "schema": text})
	}
	if spec.Mode == Write {
		parameters = append(parameters, Object{"name": HeaderRequestID, "in": "header", "schema": text})
	}
	if parameters != nil {
		operation["parameters"] = parameters
	}
	return operation
}

// contentOf describes a body of type t.
func contentOf(t reflect.Type, names jsonrename.Names, isResponse bool) Object {
	switch t {
	case reflect.TypeFor[Stream]():
		return Object{"text/event-stream": Object{"schema": Object{"type": "string"}}}
	case reflect.TypeFor[File]():
		return Object{"application/octet-stream": Object{"schema": Object{"type": "string", "format": "binary"}}}
	}
	return Object{"application/json": Object{"schema": schemaOf(t, names, isResponse)}}
}

// schemaOf returns the schema of the JSON encoding of t. A request may omit any member, so only a response has required ones.
func schemaOf(t reflect.Type, names jsonrename.Names, isResponse bool) Object {
	switch {
	case t.Kind() == reflect.Pointer:
		schema := schemaOf(t.Elem(), names, isResponse)
		schema["nullable"] = true
		return schema
	case t == reflect.TypeFor[time.Time]():
		return Object{"type": "string", "format": "date-time"}
	case t == reflect.TypeFor[capability.Set]():
		return Object{"type": "array", "items": Object{"type": "string"}}
	case t == reflect.TypeFor[[]byte]():
		return Object{"type": "string", "format": "byte"}
	case t.Kind() == reflect.Interface, t == reflect.TypeFor[json.RawMessage]():
		return Object{}
	case t.Kind() == reflect.String, t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return Object{"type": "string"}
	}
	switch t.Kind() {
	case reflect.Slice, reflect.Array:
		return Object{"type": "array", "items": schemaOf(t.Elem(), names, isResponse)}
	case reflect.Map:
		return Object{"type": "object", "additionalProperties": schemaOf(t.Elem(), names, isResponse)}
	case reflect.Struct:
		return structSchemaOf(t, names, isResponse)
	case reflect.Bool:
		return Object{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return Object{"type": "number"}
	}
	return Object{"type": "integer"}
}

func structSchemaOf(t reflect.Type, names jsonrename.Names, isResponse bool) Object {
	properties := Object{}
	var required []string
	for _, f := range names.Fields(t) {
		if f.OtherName == jsonrename.Omit {
			continue
		}
		properties[f.OtherName] = schemaOf(f.Type, names, isResponse)
		if isResponse && !strings.Contains(f.Options, "omit") {
			required = append(required, f.OtherName)
		}
	}
	schema := Object{"type": "object", "properties": properties, "additionalProperties": false}
	if required != nil {
		slices.Sort(required)
		schema["required"] = required
	}
	return schema
}
