package request

// HeaderID identifies a header that weir itself reads or writes, so that lookups need no string comparison.
type HeaderID uint8

// The known headers.
const (
	HeaderOther HeaderID = iota
	HeaderAcceptRanges
	HeaderAcceptEncoding
	HeaderAge
	HeaderAuthorization
	HeaderCacheControl
	HeaderCDNCacheControl
	HeaderConnection
	HeaderContentEncoding
	HeaderContentLength
	HeaderContentRange
	HeaderContentType
	HeaderCookie
	HeaderDate
	HeaderETag
	HeaderExpect
	HeaderExpires
	HeaderHost
	HeaderHTTP2Settings
	HeaderIfMatch
	HeaderIfModifiedSince
	HeaderIfNoneMatch
	HeaderIfRange
	HeaderIfUnmodifiedSince
	HeaderKeepAlive
	HeaderLastModified
	HeaderLocation
	HeaderPragma
	HeaderProxyAuthenticate
	HeaderProxyAuthorization
	HeaderProxyConnection
	HeaderRange
	HeaderReferer
	HeaderRefresh
	HeaderServer
	HeaderSetCookie
	HeaderStatus
	HeaderTE
	HeaderTrailer
	HeaderTransferEncoding
	HeaderUpgrade
	HeaderUserAgent
	HeaderVary
	HeaderVia
	HeaderWWWAuthenticate
	HeaderXAccelBuffering
	HeaderXAccelCharset
	HeaderXAccelExpires
	HeaderXAccelLimitRate
	HeaderXAccelRedirect
	HeaderXForwardedFor
	HeaderXPad
	HeaderXRealIP
	numHeaderIDs
)

var headerNames = [numHeaderIDs]string{
	HeaderAcceptRanges: "Accept-Ranges", HeaderAcceptEncoding: "Accept-Encoding", HeaderAge: "Age",
	HeaderAuthorization: "Authorization", HeaderCacheControl: "Cache-Control", HeaderCDNCacheControl: "CDN-Cache-Control", HeaderConnection: "Connection",
	HeaderContentEncoding: "Content-Encoding", HeaderContentLength: "Content-Length",
	HeaderContentRange: "Content-Range", HeaderContentType: "Content-Type", HeaderCookie: "Cookie",
	HeaderDate: "Date", HeaderETag: "ETag", HeaderExpect: "Expect", HeaderExpires: "Expires", HeaderHost: "Host",
	HeaderHTTP2Settings: "HTTP2-Settings", HeaderIfMatch: "If-Match", HeaderIfModifiedSince: "If-Modified-Since",
	HeaderIfNoneMatch: "If-None-Match", HeaderIfRange: "If-Range", HeaderIfUnmodifiedSince: "If-Unmodified-Since",
	HeaderKeepAlive: "Keep-Alive", HeaderLastModified: "Last-Modified", HeaderLocation: "Location",
	HeaderPragma: "Pragma", HeaderProxyAuthenticate: "Proxy-Authenticate",
	HeaderProxyAuthorization: "Proxy-Authorization", HeaderProxyConnection: "Proxy-Connection",
	HeaderRange: "Range", HeaderReferer: "Referer", HeaderRefresh: "Refresh", HeaderServer: "Server",
	HeaderSetCookie: "Set-Cookie", HeaderStatus: "Status", HeaderTE: "TE", HeaderTrailer: "Trailer",
	HeaderTransferEncoding: "Transfer-Encoding", HeaderUpgrade: "Upgrade", HeaderUserAgent: "User-Agent",
	HeaderVary: "Vary", HeaderVia: "Via", HeaderWWWAuthenticate: "WWW-Authenticate",
	HeaderXAccelBuffering: "X-Accel-Buffering", HeaderXAccelCharset: "X-Accel-Charset",
	HeaderXAccelExpires: "X-Accel-Expires", HeaderXAccelLimitRate: "X-Accel-Limit-Rate",
	HeaderXAccelRedirect: "X-Accel-Redirect", HeaderXForwardedFor: "X-Forwarded-For", HeaderXPad: "X-Pad",
	HeaderXRealIP: "X-Real-IP",
}

// String returns the canonical header name.
func (id HeaderID) String() string { return headerNames[id] }

// AllowedInTrailer reports whether the header may be forwarded as a trailer. Framing, routing, authentication and
// control headers may not (RFC 9110, 6.5.1).
func (id HeaderID) AllowedInTrailer() bool {
	switch id {
	case HeaderOther, HeaderETag, HeaderDate, HeaderServer, HeaderAge, HeaderVia, HeaderLastModified:
		return true
	}
	return false
}
