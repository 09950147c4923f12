package request

// MethodID identifies a request method that needs special handling.
type MethodID uint8

// The known methods. All others are MethodOther and are forwarded by name.
const (
	MethodOther MethodID = iota
	MethodGet
	MethodHead
	MethodPost
	MethodPut
	MethodDelete
	MethodOptions
	MethodPatch
	MethodLock
	MethodTrace
	MethodConnect
)

// LookupMethodID returns the ID of a method name, which is case-sensitive (RFC 9110, 9.1).
func LookupMethodID(name []byte) MethodID {
	switch string(name) {
	case "GET":
		return MethodGet
	case "HEAD":
		return MethodHead
	case "POST":
		return MethodPost
	case "PUT":
		return MethodPut
	case "DELETE":
		return MethodDelete
	case "OPTIONS":
		return MethodOptions
	case "PATCH":
		return MethodPatch
	case "LOCK":
		return MethodLock
	case "TRACE":
		return MethodTrace
	case "CONNECT":
		return MethodConnect
	}
	return MethodOther
}

// IsSafe reports whether the method is read-only (RFC 9110, 9.2.1).
func (v MethodID) IsSafe() bool {
	return v == MethodGet || v == MethodHead || v == MethodOptions || v == MethodTrace
}

// IsGetOrHead reports whether every server must implement the method.
func (v MethodID) IsGetOrHead() bool { return v == MethodGet || v == MethodHead }

// IsIdempotent reports whether a request that has already been sent may be retried on another peer without
// `non_idempotent`.
func (v MethodID) IsIdempotent() bool { return v != MethodPost && v != MethodLock && v != MethodPatch }
