package admin

import (
	"cmp"
	"encoding"
	"encoding/json"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/node/capability"
	"github.com/weir-lb/weir/node/jsonrename"
)

// schemaBuilder derives the schemas of an OpenAPI document from Go types.
type schemaBuilder struct {
	components     Object // the named schemas
	componentNames map[schemaKey]string
}

// schemaKey identifies a named schema. In OpenAPI 3.0 a reference cannot add "nullable", so that needs a schema of its own.
type schemaKey struct {
	goType                 reflect.Type
	isResponse, isNullable bool
}

// isComponent reports whether t gets a named schema.
func isComponent(t reflect.Type) bool {
	isObject := t.Kind() == reflect.Struct && !t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
	return isObject && t.Name() != ""
}

// referenceTo returns a reference to a named schema, which it adds on first use.
func (b *schemaBuilder) referenceTo(key schemaKey) Object {
	if b.componentNames[key] == "" {
		name := key.name()
		for n := 2; b.components[name] != nil; n++ {
			name = key.name() + strconv.Itoa(n)
		}
		b.componentNames[key] = name
		b.components[name] = Object{} // reserves the name while the fields are described
		schema := b.structSchemaOf(key.goType, key.isResponse)
		if key.isNullable {
			schema["nullable"] = true
		}
		b.components[name] = schema
	}
	return Object{"$ref": "#/components/schemas/" + b.componentNames[key]}
}

// publishedNames holds the schemas whose type has moved since its release. Generated clients know them by these names.
var publishedNames = map[string]string{
	"OutcomeCounts":              "IdleCounts",
	"SteeringAddressConnections": "HandoverAddressConnections",
	"SteeringConnections":        "HandoverConnections",
	"SteeringKeepLimit":          "HandoverKeepLimit",
}

// name returns a name such as MonitorStatus. It always has the package, so that a type in another one cannot change it.
func (k schemaKey) name() string {
	name := pascalCase(path.Base(k.goType.PkgPath()) + " " + k.goType.Name())
	name = cmp.Or(publishedNames[name], name)
	if !k.isResponse && !strings.HasSuffix(name, "Request") {
		name += "Input"
	}
	if k.isNullable {
		name += "OrNull"
	}
	return name
}

// contentOf describes a body of type t.
func (b *schemaBuilder) contentOf(t reflect.Type, isResponse bool) Object {
	switch t {
	case reflect.TypeFor[Stream]():
		return Object{"text/event-stream": Object{"schema": Object{"type": "string"}}}
	case reflect.TypeFor[File]():
		return Object{"application/octet-stream": Object{"schema": Object{"type": "string", "format": "binary"}}}
	}
	return Object{"application/json": Object{"schema": b.schemaOf(t, isResponse)}}
}

// schemaOf returns the schema of the JSON encoding of t. A request may omit any member, so only a response has required ones.
func (b *schemaBuilder) schemaOf(t reflect.Type, isResponse bool) Object {
	switch {
	case t.Kind() == reflect.Pointer:
		if isComponent(t.Elem()) {
			return b.referenceTo(schemaKey{goType: t.Elem(), isResponse: isResponse, isNullable: true})
		}
		schema := b.schemaOf(t.Elem(), isResponse)
		schema["nullable"] = true
		return schema
	case isComponent(t):
		return b.referenceTo(schemaKey{goType: t, isResponse: isResponse})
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
		return Object{"type": "array", "items": b.schemaOf(t.Elem(), isResponse)}
	case reflect.Map:
		return Object{"type": "object", "additionalProperties": b.schemaOf(t.Elem(), isResponse)}
	case reflect.Struct:
		return b.structSchemaOf(t, isResponse)
	case reflect.Bool:
		return Object{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return Object{"type": "number", "format": "double"}
	}
	return Object{"type": "integer", "format": "int64"} // without a format, generators choose 32 bits
}

func (b *schemaBuilder) structSchemaOf(t reflect.Type, isResponse bool) Object {
	properties := Object{}
	var required []string
	for _, f := range jsonrename.Names(nil).Fields(t) {
		isOptional := strings.Contains(f.Options, "omit")
		isNeverNull := isResponse && isOptional && f.Type.Kind() == reflect.Pointer
		if isNeverNull {
			f.Type = f.Type.Elem()
		}
		properties[f.Name] = b.schemaOf(f.Type, isResponse)
		if isResponse && !isOptional {
			required = append(required, f.Name)
		}
	}
	schema := Object{"type": "object", "properties": properties}
	if !isResponse { // weir rejects unknown fields, but its responses may gain some
		schema["additionalProperties"] = false
	}
	if required != nil {
		slices.Sort(required)
		schema["required"] = required
	}
	return schema
}
