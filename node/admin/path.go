package admin

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Params holds the path and query parameters of a request, by name.
type Params map[string]string

// PathParam returns the name of the parameter that a segment of a path pattern stands for, or "" if it is a literal.
func PathParam(segment string) string {
	if !strings.HasPrefix(segment, "{") {
		return ""
	}
	return strings.Trim(segment, "{.}")
}

// SplitPath returns the unescaped segments of an escaped URL path. There is at least one.
func SplitPath(escaped string) []string {
	segments := strings.Split(strings.TrimPrefix(escaped, "/"), "/")
	for i, segment := range segments {
		if text, err := url.PathUnescape(segment); err == nil {
			segments[i] = text
		}
	}
	return segments
}

// MatchPath matches the unescaped segments of a path against a pattern as in Spec.Path, and returns the path parameters.
func MatchPath(pattern string, path []string) (params Params, ok bool) {
	params = Params{}
	if pattern == "/" && slices.Equal(path, []string{""}) {
		return params, true
	}
	for segment := range strings.FieldsFuncSeq(pattern, func(c rune) bool { return c == '/' }) {
		if strings.HasSuffix(segment, "...}") {
			params[PathParam(segment)] = strings.Join(path, "/")
			return params, true
		}
		if len(path) == 0 || path[0] == "" {
			return nil, false
		}
		if name := PathParam(segment); name != "" {
			params[name] = path[0]
		} else if segment != path[0] {
			return nil, false
		}
		path = path[1:]
	}
	return params, len(path) == 0
}

// Target returns the path that a pattern has with these parameters. Those that the pattern lacks form the query string, unless
// they are empty.
func (p Params) Target(pattern string) string {
	query := url.Values{}
	for name, value := range p {
		if value != "" {
			query.Set(name, value)
		}
	}
	segments := strings.Split(pattern, "/")
	for i, segment := range segments {
		if name := PathParam(segment); name != "" {
			segments[i] = url.PathEscape(p[name])
			query.Del(name)
		}
	}
	return strings.TrimSuffix(strings.Join(segments, "/")+"?"+query.Encode(), "?")
}

// AddQuery adds the parameters of a query string. It rejects repeated parameters and those that are not in names.
func (p Params) AddQuery(query string, names []string) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return Errorf(BadRequest, "invalid query string: %v", err)
	}
	for name, list := range values {
		if name == "default" && list[0] == "v1" {
			return Errorf(BadRequest, `unknown query parameter "default"; use kind=failed to list only failed requests`)
		}
		if !slices.Contains(names, name) {
			return Errorf(BadRequest, "unknown query parameter %q", name)
		}
		if len(list) > 1 {
			return Errorf(BadRequest, "duplicate query parameter %q", name)
		}
		p[name] = list[0]
	}
	return nil
}

// Int returns a parameter that must be a number from low to high, or fallback if it is absent.
func (p Params) Int(name string, fallback, low, high int) (int, error) {
	if p[name] == "" {
		return fallback, nil
	}
	n, err := strconv.Atoi(p[name])
	if err != nil || n < low || n > high {
		return 0, Errorf(BadParameter, "query parameter %q must be a number from %d to %d", name, low, high)
	}
	return n, nil
}

// Bool returns a parameter that must be true or false. It is false if it is absent.
func (p Params) Bool(name string) (bool, error) {
	return p[name] == "true", p.CheckOneOf(name, "true", "false")
}

// CheckOneOf returns an error unless a parameter is absent or has one of the values.
func (p Params) CheckOneOf(name string, values ...string) error {
	if p[name] != "" && !slices.Contains(values, p[name]) {
		return Errorf(BadParameter, "query parameter %q must be one of: %s", name, strings.Join(values, ", "))
	}
	return nil
}
