package api

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"

	"github.com/weir-lb/weir/node/admin"
)

// apiError is an error in the format of the NGINX Plus API.
type apiError struct {
	Status int    `json:"status"`
	Text   string `json:"text"`
	Code   string `json:"code"`
}

// Error implements error.
func (e *apiError) Error() string { return e.Text }

func errorf(status int, code, format string, args ...any) *apiError {
	return &apiError{Status: status, Code: code, Text: fmt.Sprintf(format, args...)}
}

// notFound returns a 404 error with the given code. what is the kind of object.
func notFound(code, what string) *apiError {
	return errorf(http.StatusNotFound, code, "%s not found", what)
}

func pathNotFound() *apiError { return notFound("PathNotFound", "path") }

// serverParamError returns the error for an invalid server parameter.
func serverParamError(format string, args ...any) *apiError {
	return errorf(http.StatusBadRequest, "UpstreamConfFormatError", format, args...)
}

// errorBody is the JSON body of an error response.
type errorBody struct {
	Error     *apiError `json:"error"`
	RequestID string    `json:"request_id"`
	Href      string    `json:"href"`
}

func (e *apiError) body() errorBody {
	return errorBody{e, admin.NewRequestID(), "https://nginx.org/en/docs/http/ngx_http_api_module.html"}
}

// adminErrorToAPIError converts the admin.Error of a write to the status and code that NGINX Plus clients expect.
func adminErrorToAPIError(err error) error {
	e, ok := errors.AsType[*admin.Error](err)
	if !ok {
		return err
	}
	status, code := http.StatusServiceUnavailable, string(e.Code)
	switch e.Code {
	case admin.ServerNotFound, admin.UpstreamNotFound, admin.ChangeNotFound, admin.CertificateNotFound:
		status = http.StatusNotFound
	case admin.UpstreamHasNoZone, admin.BadRequest:
		status = http.StatusBadRequest
	case admin.Conflict:
		status, code = http.StatusConflict, "EntryExists"
	case admin.PreconditionFailed:
		return errorf(http.StatusPreconditionFailed, "PreconditionFailed", "%s; read the upstream's servers again and retry", e.Text)
	case admin.BadParameter:
		return serverParamError("%s", e.Text)
	}
	return errorf(status, code, "%s", e.Text)
}

// nodeQueryErrorToAPIError converts the admin.Error of a query to another node.
func nodeQueryErrorToAPIError(err error) error {
	e, ok := errors.AsType[*admin.Error](err)
	if !ok {
		return err
	}
	status := map[admin.ErrorCode]int{
		admin.BadParameter: http.StatusBadRequest, admin.NodeNotFound: http.StatusNotFound, admin.NodeVersionsTooOld: http.StatusNotImplemented,
	}[e.Code]
	return errorf(cmp.Or(status, http.StatusGatewayTimeout), string(e.Code), "%s", e.Text)
}

func bodyTooLarge(maxBytes int64) *apiError {
	return errorf(http.StatusRequestEntityTooLarge, "BodyTooLarge", "request body is larger than %d bytes", maxBytes)
}
