package discovery

import (
	"errors"
	"strconv"

	"github.com/miekg/dns"
)

// ErrorCode is the reason why a lookup failed. The values below TimedOut are the response codes of RFC 1035, section 4.1.1.
type ErrorCode int

// The codes that an Error may have.
const (
	FormatError   ErrorCode = dns.RcodeFormatError
	ServerFailure ErrorCode = dns.RcodeServerFailure
	NotFound      ErrorCode = dns.RcodeNameError // also used if the name has no addresses
	Unimplemented ErrorCode = dns.RcodeNotImplemented
	Refused       ErrorCode = dns.RcodeRefused
	TimedOut      ErrorCode = 110
)

// Error describes a lookup that returned no address.
type Error struct {
	Code  ErrorCode
	Cause error // the last failure and its name server; may be nil
}

// Error returns the code and its text in nginx's format, such as "3: Host not found".
func (e *Error) Error() string {
	text := strconv.Itoa(int(e.Code)) + ": " + e.Code.String()
	if errors.Is(e.Cause, errReferral) {
		text += ", a referral instead of an answer"
	}
	return text
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }

// String returns nginx's text for the code.
func (c ErrorCode) String() string {
	switch c {
	case FormatError:
		return "Format error"
	case ServerFailure:
		return "Server failure"
	case NotFound:
		return "Host not found"
	case Unimplemented:
		return "Unimplemented"
	case Refused:
		return "Operation refused"
	case TimedOut:
		return "Operation timed out"
	}
	return "Unknown error"
}
