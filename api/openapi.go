package api

import (
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// object is a JSON object in an OpenAPI document.
type object = map[string]any

// description is the OpenAPI metadata of an endpoint.
type description struct {
	summary    string
	pathParams string   // names of the path wildcards, separated by spaces
	query      []string // query parameters
	response   any      // a value of the response type, or nil for any
}

// openAPIDocument responds with the OpenAPI document for weir's own endpoints, generated from the routes and their
// types.
func openAPIDocument(c *call) (int, any, error) {
	paths := object{}
	for _, e := range clusterEndpoints() {
		if e.summary == "" { // internal, for other nodes
			continue
		}
		operation := object{"summary": e.summary, "responses": object{"200": responseSpec(&e), "default": object{"description": "a failure", "content": asJSON(schemaOf(reflect.TypeFor[failureBody]()))}}}
		parameters, path := []object{}, "/"+e.path
		for _, name := range ascii.Fields(e.pathParams) {
			star := "*"
			if strings.HasSuffix(path, "**") && !strings.Contains(strings.TrimSuffix(path, "**"), "*") {
				star = "**"
			}
			path = strings.Replace(path, star, "{"+name+"}", 1)
			parameters = append(parameters, object{"name": name, "in": "path", "required": true, "schema": object{"type": "string"}})
		}
		for _, name := range e.query {
			parameters = append(parameters, object{"name": name, "in": "query", "schema": object{"type": "string"}})
		}
		if len(parameters) > 0 {
			operation["parameters"] = parameters
		}
		method := "get"
		if e.post != nil {
			method = "post"
		}
		paths[path] = object{method: operation}
	}
	return http.StatusOK, object{
		"openapi": "3.0.3", "info": object{"title": "weir, the whole cluster", "version": clusterAPIVersion},
		"servers": []object{{"url": strings.TrimSuffix(strings.TrimSuffix(c.r.URL.Path, "/"), "/openapi")}}, "paths": paths,
	}, nil
}

func asJSON(schema object) object { return object{"application/json": object{"schema": schema}} }

// responseSpec returns the OpenAPI description of an endpoint's response.
func responseSpec(e *endpoint) object {
	if _, stream := e.response.(http.HandlerFunc); stream {
		return object{"description": e.summary, "content": object{"text/event-stream": object{"schema": object{"type": "string"}}}}
	}
	schema := object{}
	if e.response != nil {
		schema = schemaOf(reflect.TypeOf(e.response))
	}
	return object{"description": e.summary, "content": asJSON(schema)}
}

// schemaOf returns the schema of the JSON encoding of t.
func schemaOf(t reflect.Type) object {
	switch t {
	case reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case reflect.TypeFor[json.RawMessage]():
		return object{}
	}
	switch t.Kind() {
	case reflect.Pointer:
		schema := schemaOf(t.Elem())
		schema["nullable"] = true
		return schema
	case reflect.Slice:
		return object{"type": "array", "items": schemaOf(t.Elem())}
	case reflect.Map:
		return object{"type": "object", "additionalProperties": schemaOf(t.Elem())}
	case reflect.Struct:
		properties, required := object{}, []string{}
		for _, f := range reflect.VisibleFields(t) {
			name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			if f.Anonymous || name == "" {
				continue
			}
			properties[name] = schemaOf(f.Type)
			if !strings.HasPrefix(options, "omit") {
				required = append(required, name)
			}
		}
		schema := object{"type": "object", "properties": properties, "additionalProperties": false}
		if slices.Sort(required); len(required) > 0 {
			schema["required"] = slices.Compact(required)
		}
		return schema
	case reflect.String:
		return object{"type": "string"}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float64:
		return object{"type": "number"}
	}
	return object{"type": "integer"}
}
