package redact

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"strings"
)

// These match the names of JSON fields. Any other string is redacted as a message.
var (
	isNameField    = matcher(`id|names?|nodes?|upstreams?|server|address|version|build|commit|data_dir|config_hash|digest|locality`)
	isPrivateField = matcher(`key|value|client|actor|user|token|request_id`)
)

// AllowNamesIn declares the names in a document as harmless. It is for lists of nodes, servers and the like, which clients cannot add to.
func (r *Redactor) AllowNamesIn(document any) {
	_, _ = rewriteStrings(document, func(field, text string) string { // JSON reports the error
		if !r.names[text] && isNameField(field) && isName(text) {
			r.Allow(text)
		}
		return text
	})
}

// JSON returns the redacted encoding of a document of the admin API. Numbers and times stay as they are.
func (r *Redactor) JSON(document any) ([]byte, error) {
	redacted, err := rewriteStrings(document, r.field)
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	err = encoder.Encode(redacted)
	return text.Bytes(), err
}

func (r *Redactor) field(name, text string) string {
	switch {
	case isPrivateField(name):
		return hidden
	case r.names[text]:
		return text
	case name == "uri", name == "path":
		return r.resource(text)
	case name == "host":
		return r.host(text)
	case name == "method":
		return r.keepIf(isMethod(text) || r.directives[text], text)
	case name == "location":
		return r.sitePath(text)
	case name == "id", name == "object":
		return mapParts(text, "/", r.Text)
	}
	return r.Text(text)
}

// rewriteStrings returns a deep copy of document in which each string has passed through f.
func rewriteStrings(document any, f func(field, text string) string) (any, error) {
	text, err := json.Marshal(document)
	if err != nil {
		return nil, err
	}
	clone := reflect.New(reflect.TypeOf(document))
	if err := json.Unmarshal(text, clone.Interface()); err != nil {
		return nil, err
	}
	rewriteValue(clone, "", f)
	return clone.Interface(), nil
}

func rewriteValue(v reflect.Value, field string, f func(field, text string) string) {
	switch v.Kind() {
	case reflect.String:
		if v.Len() > 0 {
			v.SetString(f(field, v.String()))
		}
	case reflect.Pointer:
		rewriteValue(v.Elem(), field, f)
	case reflect.Interface:
		v.SetZero()
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetZero()
		}
		for i := range v.Len() {
			rewriteValue(v.Index(i), field, f)
		}
	case reflect.Struct:
		for member, value := range v.Fields() {
			if member.IsExported() || member.Anonymous {
				name, _, _ := strings.Cut(member.Tag.Get("json"), ",")
				rewriteValue(value, cmp.Or(name, member.Name), f)
			}
		}
	case reflect.Map:
		rewritten := reflect.MakeMap(v.Type())
		for key, value := range v.Seq2() {
			rewritten.SetMapIndex(rewriteCopy(key, field, f), rewriteCopy(value, field, f))
		}
		v.Set(rewritten)
	}
}

func rewriteCopy(v reflect.Value, field string, f func(field, text string) string) reflect.Value {
	clone := reflect.New(v.Type()).Elem()
	clone.Set(v)
	rewriteValue(clone, field, f)
	return clone
}
