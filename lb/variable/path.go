package variable

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// Path returns the value of a text that names a file or a URI path. It fails where a client could choose any file: if a variable adds
// a ".." segment, or if the client's own text makes the path absolute. Segments in the text itself or in the location's root are allowed.
func (x *Text) Path(s Source) ([]byte, error) {
	path := x.Value(s)
	first := x.leadingVariable()
	added := parentSegments(path)
	if added > 0 {
		added -= parentSegments([]byte(x.raw))
		if first == "document_root" || first == "request_filename" {
			root, _ := x.parts[0].get(s)
			added -= parentSegments(root)
		}
	}
	switch {
	case added > 0:
		return nil, fmt.Errorf(`unsafe path %q: a variable contains ".."`, path)
	case bytes.HasPrefix(path, []byte("/")) && sentByClient(first):
		return nil, fmt.Errorf(`unsafe path %q: $%s makes it absolute`, path, first)
	}
	return path, nil
}

// leadingVariable returns the name of the variable with which the text starts, or "".
func (x *Text) leadingVariable() string {
	rest, ok := strings.CutPrefix(x.String(), "$")
	if !ok {
		return ""
	}
	name, _, _ := cutName(rest) // checked by Compile
	return name
}

// sentByClient reports whether a client may put any text into the variable.
func sentByClient(name string) bool {
	return slices.ContainsFunc([]string{"arg_", "cookie_", "http_", "jwt_", "remote_user", "ssl_server_name", "ssl_preread_server_name"},
		func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

func parentSegments(path []byte) (n int) {
	for segment := range bytes.SplitSeq(path, []byte("/")) {
		if string(segment) == ".." {
			n++
		}
	}
	return n
}
