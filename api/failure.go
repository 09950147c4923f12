package api

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net/http"
)

// failure is an error in the format of the NGINX Plus API.
type failure struct {
	Status int    `json:"status"`
	Text   string `json:"text"`
	Code   string `json:"code"`
}

// Error implements error.
func (f *failure) Error() string { return f.Text }

func fail(status int, code, format string, args ...any) *failure {
	return &failure{Status: status, Code: code, Text: fmt.Sprintf(format, args...)}
}

// notFound returns a 404 error with the given code. what is the kind of object.
func notFound(code, what string) *failure {
	return fail(http.StatusNotFound, code, "%s not found", what)
}

func pathNotFound() *failure { return notFound("PathNotFound", "path") }

// failureBody is the JSON body of an error response.
type failureBody struct {
	Error     *failure `json:"error"`
	RequestID string   `json:"request_id"`
	Href      string   `json:"href"`
}

func (f *failure) body() failureBody {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	return failureBody{f, hex.EncodeToString(id[:]), "https://nginx.org/en/docs/http/ngx_http_api_module.html"}
}
