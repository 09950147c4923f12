package compat

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/weir-lb/weir/node/admin"
)

// APIErrorBody is the body of an error response of /api/weir/1 and of the NGINX Plus API.
type APIErrorBody struct {
	Error     *errorObject `json:"error"`
	RequestID string       `json:"request_id"`
	Href      string       `json:"href"`
}

type errorObject struct {
	Status int             `json:"status"`
	Text   string          `json:"text"`
	Code   admin.ErrorCode `json:"code"`
}

// APIErrorResponse returns the status and the body that report an error.
func APIErrorResponse(err error) (status int, body APIErrorBody) {
	e := admin.AsError(apiError(err, nil))
	return e.HTTPStatus(), APIErrorBody{
		Error:     &errorObject{Status: e.HTTPStatus(), Text: e.Text, Code: e.Code},
		RequestID: admin.NewRequestID(),
		Href:      "https://nginx.org/en/docs/http/ngx_http_api_module.html",
	}
}

// notFound returns a 404 error. what is the kind of object.
func notFound(code admin.ErrorCode, what string) error {
	return &admin.Error{Status: http.StatusNotFound, Code: code, Text: what + " not found"}
}

// errorExceptions holds the statuses and codes that differ from those of the control socket's version 1. A zero field does not.
type errorExceptions map[admin.ErrorCode]struct {
	status int
	code   admin.ErrorCode
}

// The exceptions of all routes, and the additional ones of some.
var (
	commonErrors = errorExceptions{
		admin.RejectedByCluster:  {status: http.StatusServiceUnavailable},
		admin.NodeVersionsTooOld: {status: http.StatusServiceUnavailable},
		admin.OutcomeUnknown:     {status: http.StatusServiceUnavailable},
		admin.PreconditionFailed: {code: "PreconditionFailed"},
		admin.TooLarge:           {code: "BodyTooLarge"},
	}
	plusErrors = errorExceptions{
		admin.BadParameter: {code: "UpstreamConfFormatError"},
		admin.Conflict:     {code: "EntryExists"},
	}
	undoErrors = errorExceptions{
		admin.BadParameter: plusErrors[admin.BadParameter],
		admin.Conflict:     {code: "ChangedSince"},
	}
	forwardErrors = errorExceptions{
		admin.NodeVersionsTooOld: {status: http.StatusNotImplemented},
		admin.Conflict:           {status: http.StatusGatewayTimeout},
	}
)

// PlusError gives the error of a write the status and code that clients of the NGINX Plus API expect.
func PlusError(err error) error { return apiError(err, plusErrors) }

// apiError gives an admin.Error the status and code that it has over HTTP. It returns other errors, and one that already has a
// status, unchanged.
func apiError(err error, exceptions errorExceptions) error {
	e, ok := errors.AsType[*admin.Error](err)
	if !ok || e.Status != 0 {
		return err
	}
	old := oldError(e)
	exception := cmp.Or(exceptions[e.Code], commonErrors[e.Code])
	old.Status = cmp.Or(exception.status, old.Status)
	old.Code = cmp.Or(exception.code, old.Code)
	switch e.Code {
	case admin.PreconditionFailed:
		old.Text += "; read the upstream's servers again and retry"
	case admin.NotFound:
		old.Text = e.Error() // with the existing versions of the shared configuration
	}
	return old
}
