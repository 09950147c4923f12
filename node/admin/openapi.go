package admin

import (
	"cmp"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"unicode"
)

// Object is a JSON object in an OpenAPI document.
type Object = map[string]any

func (t *Table) handleOpenAPI(r *Request, _ None) (Object, error) {
	schemas := &schemaBuilder{components: Object{}, componentNames: map[schemaKey]string{}}
	paths := map[string]Object{}
	for _, spec := range t.Specs() {
		path := strings.Replace(spec.Path, "...", "", 1)
		if paths[path] == nil {
			paths[path] = Object{}
		}
		paths[path][strings.ToLower(spec.Method)] = describeRoute(&spec, schemas)
	}
	token := Object{"type": "http", "scheme": "bearer", "description": `An API token from "weir token create"`}
	base := strings.TrimSuffix(strings.TrimSuffix(r.URL.Path, "/"), "/openapi")
	document := Object{
		"openapi":    "3.0.3",
		"info":       Object{"title": "weir admin API", "version": Version},
		"servers":    []Object{{"url": base}},
		"paths":      paths,
		"components": Object{"schemas": schemas.components, "securitySchemes": Object{"token": token}},
	}
	if r.Caller.Source != SourceSocket { // the socket takes no token
		document["security"] = []Object{{"token": []string{}}, {}} // some api locations need none
	}
	return document, nil
}

// describeRoute describes an operation.
func describeRoute(spec *Spec, schemas *schemaBuilder) Object {
	operation := describeOperation(spec, schemas)
	operation["operationId"] = operationID(spec)
	operation["tags"] = []string{cmp.Or(strings.Split(spec.Path, "/")[1], "index")}
	operation["x-weir-role"] = spec.Role
	operation["x-weir-right"] = spec.Right
	if spec.Body != reflect.TypeFor[None]() {
		operation["requestBody"] = Object{"required": true, "content": schemas.contentOf(spec.Body, false)}
	}
	parameters, _ := operation["parameters"].([]Object)
	for _, p := range parameters {
		if p["in"] == "path" && p["name"] == "server" {
			p["x-go-name"] = "UpstreamServer" // the clients of oapi-codegen have an argument "server" of their own
		}
	}
	if spec.UsesETag && spec.Method != http.MethodGet {
		ifMatch := describeHeader("The ETag of an earlier read. The response is 412 if the object has changed since")
		ifMatch["name"] = "If-Match"
		ifMatch["in"] = "header"
		operation["parameters"] = append(parameters, ifMatch)
	}
	if headers := responseHeaders(spec); len(headers) > 0 {
		operation["responses"].(Object)[successStatus(spec)].(Object)["headers"] = headers
	}
	return operation
}

// operationID returns a name such as getUpstreamsByUpstreamUsage. It depends on no other route, so a new one renames nothing.
func operationID(spec *Spec) string {
	return strings.ToLower(spec.Method) + cmp.Or(pascalCase(strings.ReplaceAll(spec.Path, "{", "by ")), "Index")
}

// pascalCase joins the capitalized words of text.
func pascalCase(text string) string {
	words := strings.FieldsFunc(text, func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) })
	for i, word := range words {
		words[i] = strings.ToUpper(word[:1]) + word[1:]
	}
	return strings.Join(words, "")
}

func responseHeaders(spec *Spec) Object {
	headers := Object{}
	if spec.UsesETag && spec.Method == http.MethodGet {
		headers["ETag"] = describeHeader("The value for If-Match")
	}
	if spec.Mode == Read || spec.Mode == ReadReplicated {
		headers[HeaderAppliedIndex] = describeHeader("The last Raft log index that the node has applied")
	}
	if spec.Mode == ReadReplicated {
		headers[HeaderStale] = describeHeader("Present if the node could not catch up with the leader")
	}
	if spec.Mode == Write {
		headers[HeaderCommitIndex] = describeHeader("The Raft log index of the change, if it has one")
	}
	return headers
}

func describeHeader(description string) Object {
	return Object{"description": description, "schema": Object{"type": "string"}}
}

func successStatus(spec *Spec) string { return strconv.Itoa(cmp.Or(spec.SuccessStatus, http.StatusOK)) }

// describeOperation describes the parameters and the responses of an operation.
func describeOperation(spec *Spec, schemas *schemaBuilder) Object {
	success := successStatus(spec)
	operation := Object{
		"summary": spec.Summary,
		"responses": Object{
			success:   Object{"description": spec.Summary, "content": schemas.contentOf(spec.Response, true)},
			"default": Object{"description": "Error", "content": schemas.contentOf(reflect.TypeFor[ErrorBody](), true)},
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
