package control

import (
	"fmt"
	"net/http"
	"strings"
)

// Code classifies a Failure.
type Code string

// Error codes. Only NoQuorum, Contended and OutcomeUnknown can succeed on a retry, and NodesOutdated after those nodes
// are upgraded.
const (
	BadRequest         Code = "BadRequest"             // the request is invalid
	UpstreamNotFound   Code = "UpstreamNotFound"       // Known lists the existing upstreams
	ServerNotFound     Code = "UpstreamServerNotFound" // Known lists the existing servers
	ChangeNotFound     Code = "ChangeNotFound"         // no recent change has this index
	NodeNotFound       Code = "NodeNotFound"           // no node has this name or ID
	NodeUnreachable    Code = "NodeSilent"             // the node does not respond
	UpstreamStatic     Code = "UpstreamStatic"         // the upstream has no zone, so it cannot be changed at runtime
	BadParameter       Code = "BadParameter"           // invalid server parameter
	Conflict           Code = "Conflict"               // conflicts with the current state or a concurrent change
	PreconditionFailed Code = "Outdated"               // the upstream has changed since it was read
	Contended          Code = "Contended"              // not applied because of concurrent changes; may be retried
	NoCluster          Code = "NoCluster"              // the configuration has no cluster block
	NodeRefused        Code = "NodeRefused"            // not applied: the cluster rejects this node; try another
	NodesOutdated      Code = "NodesOlder"             // not applied: Text lists the nodes too old to support it
	NoQuorum           Code = "NoQuorum"               // not applied: too few nodes are reachable
	OutcomeUnknown     Code = "OutcomeUnknown"         // the change may have committed, or may still commit
	NotFound           Code = "NotFound"               // unknown route or request ID
	MethodNotAllowed   Code = "MethodNotAllowed"       // Text lists the allowed methods
	TooLarge           Code = "TooLarge"               // the body exceeds MaxBody
	InternalError      Code = "InternalError"          // unexpected error in the node
	UnsupportedVersion Code = "UnsupportedVersion"     // unknown protocol version
)

// Failure is an error response of the control socket.
type Failure struct {
	Code Code   `json:"code"`
	Text string `json:"text"` // human-readable message
	// Request is the request ID of the write.
	Request string `json:"request,omitempty"`
	// Missing lists the unreachable nodes that prevent a quorum.
	Missing []NodeName `json:"missing,omitempty"`
	// Known lists the existing names if the requested name was not found.
	Known []string `json:"known,omitempty"`
}

// maxKnownListed limits the number of names in an error message.
const maxKnownListed = 20

// Error returns the message, followed by the existing names, if any.
func (f *Failure) Error() string {
	switch n := len(f.Known); {
	case n > maxKnownListed:
		return fmt.Sprintf("%s; there are: %s, and %d more", f.Text, strings.Join(f.Known[:maxKnownListed], ", "), n-maxKnownListed)
	case n > 0:
		return f.Text + "; there are: " + strings.Join(f.Known, ", ")
	}
	return f.Text
}

// status returns the HTTP status code for c.
func (c Code) status() int {
	switch c {
	case UpstreamNotFound, ServerNotFound, NodeNotFound, ChangeNotFound, NotFound, UnsupportedVersion:
		return http.StatusNotFound
	case Conflict, NoCluster, NodeRefused, NodesOutdated:
		return http.StatusConflict
	case PreconditionFailed:
		return http.StatusPreconditionFailed
	case MethodNotAllowed:
		return http.StatusMethodNotAllowed
	case TooLarge:
		return http.StatusRequestEntityTooLarge
	case NoQuorum, Contended:
		return http.StatusServiceUnavailable
	case OutcomeUnknown, NodeUnreachable:
		return http.StatusGatewayTimeout
	case InternalError:
		return http.StatusInternalServerError
	}
	return http.StatusBadRequest
}
