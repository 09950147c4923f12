package admin

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// ErrorCode classifies an Error. The values are part of the API.
type ErrorCode string

// Error codes. A retry can succeed only after NoQuorum, TooManyConflicts, NotReady or OutcomeUnknown, or after
// NodeVersionsTooOld once the outdated nodes are upgraded.
const (
	BadRequest          ErrorCode = "BadRequest"             // the request is invalid
	UpstreamNotFound    ErrorCode = "UpstreamNotFound"       // Error.Known lists the existing upstreams
	ServerNotFound      ErrorCode = "UpstreamServerNotFound" // Error.Known lists the existing servers
	ChangeNotFound      ErrorCode = "ChangeNotFound"         // no recent change has this Raft log index
	KeyvalNotFound      ErrorCode = "KeyvalNotFound"         // no such keyval zone or key
	CertificateNotFound ErrorCode = "CertificateNotFound"    // Error.Known lists the certificates to choose from
	TokenNotFound       ErrorCode = "TokenNotFound"          // Error.Known lists the names of the API tokens
	NodeNotFound        ErrorCode = "NodeNotFound"           // no node has this name or ID
	NodeUnreachable     ErrorCode = "NodeUnreachable"        // the node does not respond
	UpstreamHasNoZone   ErrorCode = "UpstreamStatic"         // the upstream has no zone, so an api location without roles cannot change it
	BadParameter        ErrorCode = "BadParameter"           // invalid value of a parameter
	Conflict            ErrorCode = "Conflict"               // conflicts with the current state or a concurrent change
	PreconditionFailed  ErrorCode = "PreconditionFailed"     // the upstream has changed since it was read
	TooManyConflicts    ErrorCode = "TooManyConflicts"       // not applied because of concurrent changes; may be retried
	NoCluster           ErrorCode = "NoCluster"              // the configuration has no cluster block
	RejectedByCluster   ErrorCode = "RejectedByCluster"      // not applied: the cluster rejects this node; use another node
	NodeVersionsTooOld  ErrorCode = "NodeVersionsTooOld"     // not applied: Error.Text lists the nodes too old for the change
	NoQuorum            ErrorCode = "NoQuorum"               // not applied: too few nodes are reachable
	OutcomeUnknown      ErrorCode = "OutcomeUnknown"         // the change may have committed, or may still commit
	CommandFailed       ErrorCode = "CommandFailed"          // a reload, upgrade or similar command failed
	NotFound            ErrorCode = "NotFound"               // unknown endpoint or request ID
	MethodNotAllowed    ErrorCode = "MethodNotAllowed"       // Error.Text lists the allowed methods
	TooLarge            ErrorCode = "TooLarge"               // the body exceeds the limit of the operation
	InternalError       ErrorCode = "InternalError"          // unexpected error in the node
	UnsupportedVersion  ErrorCode = "UnsupportedVersion"     // unknown API version
	TooManyReaders      ErrorCode = "TooManyReaders"         // the event stream has too many clients
	NotReady            ErrorCode = "NotReady"               // not applied: the node is starting or upgrading; may be retried
	NotApplied          ErrorCode = "NotApplied"             // the change was committed, but this node has not applied it yet
	WriteDisabled       ErrorCode = "WriteDisabled"          // the API location lacks write=on
	DetailsDisabled     ErrorCode = "DetailsDisabled"        // the API location lacks details=on
	Forbidden           ErrorCode = "Forbidden"              // the caller's role or API location does not allow the operation
	Unauthorized        ErrorCode = "Unauthorized"           // the token is missing, unknown, expired or revoked
)

// HTTPStatus returns the status of the response that reports e.
func (e *Error) HTTPStatus() int {
	if e.Status != 0 {
		return e.Status
	}
	switch e.Code {
	case Unauthorized:
		return http.StatusUnauthorized
	case Forbidden, WriteDisabled, DetailsDisabled:
		return http.StatusForbidden
	case NotFound, UnsupportedVersion, UpstreamNotFound, ServerNotFound, NodeNotFound:
		return http.StatusNotFound
	case ChangeNotFound, CertificateNotFound, KeyvalNotFound, TokenNotFound:
		return http.StatusNotFound
	case MethodNotAllowed:
		return http.StatusMethodNotAllowed
	case Conflict, NoCluster, RejectedByCluster, NodeVersionsTooOld:
		return http.StatusConflict
	case PreconditionFailed:
		return http.StatusPreconditionFailed
	case TooLarge:
		return http.StatusRequestEntityTooLarge
	case InternalError:
		return http.StatusInternalServerError
	case NoQuorum, TooManyConflicts, TooManyReaders, NotReady:
		return http.StatusServiceUnavailable
	case OutcomeUnknown, NodeUnreachable, NotApplied:
		return http.StatusGatewayTimeout
	}
	return http.StatusBadRequest
}

// Error is an expected failure of an admin operation. Any other error is an internal error.
type Error struct {
	Code      ErrorCode `json:"code"`
	Text      string    `json:"text"`
	RequestID string    `json:"request_id,omitempty"` // ID of the write request that failed
	// Unreachable lists the nodes that prevent a quorum.
	Unreachable []NodeName `json:"unreachable,omitempty"`
	// Known lists the existing names if the requested name was not found.
	Known []string `json:"known,omitempty"`
	// Status is the HTTP status of a code that is not defined here, such as one of the NGINX Plus API.
	Status int `json:"-"`

	cause error
}

// Errorf returns an Error with a formatted text.
func Errorf(code ErrorCode, format string, args ...any) *Error {
	return &Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// AsError returns the Error in err's chain. If there is none, it returns an InternalError.
func AsError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return Errorf(InternalError, "%v", err)
}

// CodeOf returns the code of the Error in err's chain, or "" if there is none.
func CodeOf(err error) ErrorCode {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}

// maxNamesInError limits the number of names in an error message.
const maxNamesInError = 20

// Error returns the text, followed by the existing names, if any.
func (e *Error) Error() string {
	switch n := len(e.Known); {
	case n > maxNamesInError:
		return fmt.Sprintf("%s; choose from: %s, and %d more", e.Text, strings.Join(e.Known[:maxNamesInError], ", "), n-maxNamesInError)
	case n > 0:
		return e.Text + "; choose from: " + strings.Join(e.Known, ", ")
	}
	return e.Text
}

// Unwrap returns the cause of a failed call to another node, or nil.
func (e *Error) Unwrap() error { return e.cause }

// UnknownUpstreamError returns the error for an upstream that is not among the known ones.
func UnknownUpstreamError(name string, known []string) *Error {
	return &Error{Code: UpstreamNotFound, Text: fmt.Sprintf("upstream %q not found", name), Known: slices.Sorted(slices.Values(known))}
}
