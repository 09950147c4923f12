package outcome

import "time"

// Kind is how an attempt or a request has ended.
type Kind uint8

const (
	// Served is a response that blames nobody, even if the client or weir did not wait for its end.
	Served Kind = iota
	// Rejected is a response that blames the client, such as 404.
	Rejected
	// Failed is a response that blames the server, or the lack of one.
	Failed
	// Truncated is a response that the server did not complete. Some healthy servers end their streams that way, so it may count only in
	// a comparison with other servers or with the time before.
	Truncated
	// Interrupted is Truncated for a stream that had lasted for long. It may count only in a comparison with other servers at the same time,
	// because an earlier period may have been too short for any such stream to end.
	Interrupted
	// Abandoned means that the client or weir gave up before the response, which says nothing about the server.
	Abandoned
)

// IsError reports whether k is the server's fault.
func (k Kind) IsError() bool { return k == Failed || k == Truncated || k == Interrupted }

// TruncationNote returns what to add to an error rate if it is mostly due to truncated responses, or "". The access log shows those as
// successes.
func TruncationNote(truncated, errors uint64) string {
	if 2*truncated > errors {
		return "; most errors are truncated responses"
	}
	return ""
}

// Attempt holds the facts about an ended attempt that decide its Kind.
type Attempt struct {
	// Status is that of the response, or 0 if there was no valid response header. For a gRPC call, it is the result of StatusOfGRPC.
	Status      int
	IsGetOrHead bool
	// IsBrokenByServer is set if the server has refused, closed or reset the connection, sent invalid data, or not sent it in time.
	IsBrokenByServer bool
	// StreamTime is how long a broken response without a declared length had lasted.
	StreamTime time.Duration
}

// longStreamTime is the StreamTime from which a response is Interrupted. It is short beside the periods with which judges compare.
const longStreamTime = 5 * time.Second

// Classify returns the Kind of an attempt.
func Classify(a Attempt) Kind {
	// Any client can provoke a 501 with an unusual method. Only GET and HEAD must be implemented (RFC 9110, 9.1).
	isProvoked := a.Status == 501 && !a.IsGetOrHead
	switch {
	case a.Status >= 500 && !isProvoked:
		return Failed
	case a.Status >= 400:
		return Rejected
	case a.Status == 0 && a.IsBrokenByServer:
		return Failed
	case a.Status == 0:
		return Abandoned
	case a.IsBrokenByServer && a.StreamTime >= longStreamTime:
		return Interrupted
	case a.IsBrokenByServer:
		return Truncated
	}
	return Served
}

// grpcStatuses holds the HTTP status that google.rpc.Code gives for each gRPC status code.
var grpcStatuses = [...]int{
	0:  200, // OK
	1:  499, // CANCELLED
	2:  500, // UNKNOWN
	3:  400, // INVALID_ARGUMENT
	4:  504, // DEADLINE_EXCEEDED
	5:  404, // NOT_FOUND
	6:  409, // ALREADY_EXISTS
	7:  403, // PERMISSION_DENIED
	8:  429, // RESOURCE_EXHAUSTED
	9:  400, // FAILED_PRECONDITION
	10: 409, // ABORTED
	11: 400, // OUT_OF_RANGE
	12: 501, // UNIMPLEMENTED
	13: 500, // INTERNAL
	14: 503, // UNAVAILABLE
	15: 500, // DATA_LOSS
	16: 401, // UNAUTHENTICATED
}

// StatusOfGRPC returns the HTTP status that corresponds to a gRPC status code. Like gRPC clients, it takes other codes for UNKNOWN.
func StatusOfGRPC(code int) int {
	if code < 0 || code >= len(grpcStatuses) {
		return 500
	}
	return grpcStatuses[code]
}
