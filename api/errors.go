package api

import (
	"net/http"

	"github.com/weir-lb/weir/node/admin"
)

// errorf returns an error with a status and a code of the NGINX Plus API.
func errorf(status int, code admin.ErrorCode, format string, args ...any) *admin.Error {
	e := admin.Errorf(code, format, args...)
	e.Status = status
	return e
}

// notFound returns a 404 error with the given code. what is the kind of object.
func notFound(code admin.ErrorCode, what string) *admin.Error {
	return errorf(http.StatusNotFound, code, "%s not found", what)
}

func pathNotFound() *admin.Error { return notFound("PathNotFound", "path") }

// serverParamError returns the error for an invalid server parameter.
func serverParamError(format string, args ...any) *admin.Error {
	return errorf(http.StatusBadRequest, "UpstreamConfFormatError", format, args...)
}

func bodyTooLarge(maxBytes int64) *admin.Error {
	return errorf(http.StatusRequestEntityTooLarge, "BodyTooLarge", "request body is larger than %d bytes", maxBytes)
}
