package http1

import "github.com/weir-lb/weir/lb/request"

// RawHost returns the host that a malformed request names, as far as it has been parsed. The result may be invalid.
func RawHost(r *request.Request) []byte { return r.Header.Bytes(rawHostSpan(r)) }

func rawHostSpan(r *request.Request) request.Span {
	if i := r.Header.Index(request.HeaderHost); i >= 0 && r.HostRaw.Len() == 0 {
		return r.Header.Fields[i].Value
	}
	return r.HostRaw
}

// bodyAndUpgradeHeaders determine what follows a request header on its connection.
var bodyAndUpgradeHeaders = request.NewHeaderSet(
	request.HeaderContentLength, request.HeaderTransferEncoding, request.HeaderExpect, request.HeaderUpgrade,
)

// SanitizeMalformed turns a request that was rejected, perhaps halfway through parsing, into a GET or HEAD without a body that
// is safe to forward. It keeps the fields that were read, which are valid in themselves, unless they concern the body or
// are ambiguous.
func SanitizeMalformed(r *request.Request) {
	if r.Version == 0 { // the request line is invalid, so its parts are unchecked
		r.Target = request.Span{}
		r.Scheme = request.Span{}
		r.HostRaw = request.Span{}
	}
	if r.MethodID != request.MethodHead {
		r.MethodID = request.MethodGet
	}
	r.Body.Framing = request.FramingNone
	r.Body.DeclaredLength = 0
	r.Body.ExpectContinue = false

	r.HostRaw = rawHostSpan(r)
	nameLength, hasUpper := hostNameLength(r.Header.Bytes(r.HostRaw))
	if nameLength == 0 {
		r.HostRaw = request.Span{}
	}
	r.HostName = request.Span{Off: r.HostRaw.Off, End: r.HostRaw.Off + uint32(nameLength)}
	r.HostHasUpper = hasUpper

	dropped := bodyAndUpgradeHeaders | r.Header.RepeatedIDs()&singletonHeaders
	r.Header.DeleteFunc(func(f *request.HeaderField) bool {
		if f.ID == request.HeaderHost {
			return f.Value != r.HostRaw || nameLength == 0
		}
		return dropped.Has(f.ID)
	})
}
