package api

import (
	"cmp"
	"errors"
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

// errorBody is the body of an error response of the NGINX Plus API.
type errorBody struct {
	Error     errorObject `json:"error"`
	RequestID string      `json:"request_id"`
	Href      string      `json:"href"`
}

type errorObject struct {
	Status int             `json:"status"`
	Text   string          `json:"text"`
	Code   admin.ErrorCode `json:"code"`
}

// errorResponse returns the status and the body that report an error.
func errorResponse(err error) (status int, body any) {
	e := admin.AsError(convertError(err, nil))
	return e.HTTPStatus(), errorBody{
		Error:     errorObject{Status: e.HTTPStatus(), Text: e.Text, Code: e.Code},
		RequestID: admin.NewRequestID(),
		Href:      "https://nginx.org/en/docs/http/ngx_http_api_module.html",
	}
}

// errorMapping holds the statuses and codes that differ from those of weir's own API. A zero field does not.
type errorMapping map[admin.ErrorCode]struct {
	status int
	code   admin.ErrorCode
}

// The differences of all routes, and the additional ones of changes to servers. Clients depend on these spellings.
var (
	commonErrors = errorMapping{
		admin.CommandFailed:      {code: "NotDone"},
		admin.NodeUnreachable:    {code: "NodeSilent"},
		admin.NodeVersionsTooOld: {status: http.StatusServiceUnavailable, code: "NodesOlder"},
		admin.OutcomeUnknown:     {status: http.StatusServiceUnavailable},
		admin.RejectedByCluster:  {status: http.StatusServiceUnavailable, code: "NodeRefused"},
		admin.TooLarge:           {code: "BodyTooLarge"},
		admin.TooManyConflicts:   {code: "Contended"},
	}
	serverChangeErrors = errorMapping{
		admin.BadParameter: {code: "UpstreamConfFormatError"},
		admin.Conflict:     {code: "EntryExists"},
	}
)

// plusError gives the error of a change to a server the status and code that clients of the NGINX Plus API expect.
func plusError(err error) error { return convertError(err, serverChangeErrors) }

// convertError gives an admin.Error the status and code that it has in the NGINX Plus API. It returns other errors, and one that
// already has a status, unchanged.
func convertError(err error, additional errorMapping) error {
	e, ok := errors.AsType[*admin.Error](err)
	if !ok || e.Status != 0 {
		return err
	}
	mapped := cmp.Or(additional[e.Code], commonErrors[e.Code])
	converted := *e
	converted.Status = cmp.Or(mapped.status, e.HTTPStatus())
	converted.Code = cmp.Or(mapped.code, e.Code)
	switch e.Code {
	case admin.PreconditionFailed:
		converted.Text += "; read the upstream's servers again and retry"
	case admin.NotFound:
		converted.Text = e.Error() // with the existing names
	}
	return &converted
}
