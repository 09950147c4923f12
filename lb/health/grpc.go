package health

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"github.com/weir-lb/weir/lb/request"
)

// This file implements the gRPC health checking protocol (grpc.health.v1.Health/Check). The messages are small enough
// to encode and decode by hand.

// GRPCCheckPath is the path of the health check method.
const GRPCCheckPath = "/grpc.health.v1.Health/Check"

// Protobuf tags: the field number shifted left by three bits, plus the wire type (2 for a string, 0 for a varint).
const (
	serviceFieldTag = 1<<3 | 2 // HealthCheckRequest.service
	statusFieldTag  = 1 << 3   // HealthCheckResponse.status
	statusServing   = 1        // HealthCheckResponse.SERVING
)

// GRPCCheckBody returns the request body that checks service, or the whole server if service is empty.
func GRPCCheckBody(service string) []byte {
	var message []byte
	if service != "" {
		message = append(message, serviceFieldTag)
		message = binary.AppendUvarint(message, uint64(len(service)))
		message = append(message, service...)
	}
	body := binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message)))
	return append(body, message...)
}

// GRPCMatcher expects the service to be SERVING or, if Status is not 0, the call to end with that gRPC status.
type GRPCMatcher struct{ Status int }

// WantsBody implements ResponseMatcher.
func (GRPCMatcher) WantsBody() bool { return true }

// Match implements ResponseMatcher.
func (a GRPCMatcher) Match(r *request.Request, body []byte) (reason FailureReason, detail string) {
	if s := r.Attempts[0].Status; s != 200 {
		return ReasonBadStatus, strconv.Itoa(s)
	}
	status, ok := r.UpstreamGRPCStatus()
	switch {
	case !ok:
		return ReasonMalformed, "upstream sent no grpc-status"
	case status != a.Status:
		return ReasonBadStatus, "grpc-status " + strconv.Itoa(status)
	case status != 0:
		return ReasonNone, ""
	}
	state, err := parseServingStatus(body)
	switch {
	case err != nil:
		return ReasonMalformed, err.Error()
	case state != statusServing:
		return ReasonNotServing, servingStatusName(state)
	}
	return ReasonNone, ""
}

func servingStatusName(state uint64) string {
	names := [...]string{"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"}
	if state < uint64(len(names)) {
		return names[state]
	}
	return fmt.Sprintf("unknown gRPC serving status %d", state)
}

var errInvalidMessage = errors.New("upstream sent an invalid gRPC health check response")

// parseServingStatus returns the status in a response body, which must hold exactly one message.
func parseServingStatus(body []byte) (state uint64, err error) {
	if len(body) < 5 || body[0] != 0 || uint64(binary.BigEndian.Uint32(body[1:5])) != uint64(len(body)-5) {
		return 0, errInvalidMessage // compressed, truncated, or more than one message
	}
	for m := body[5:]; len(m) > 0; {
		tag, n := binary.Uvarint(m)
		if n <= 0 {
			return 0, errInvalidMessage
		}
		m = m[n:]
		value, n := binary.Uvarint(m)
		if n <= 0 {
			return 0, errInvalidMessage
		}
		m = m[n:]
		switch {
		case tag == statusFieldTag:
			state = value
		case tag&7 == 0: // unknown varint field
		case tag&7 == 2 && value <= uint64(len(m)):
			m = m[value:]
		default:
			return 0, errInvalidMessage
		}
	}
	return state, nil
}
