package cache

// Reason says why a response was not stored.
type Reason uint8

// Values of Reason.
const (
	Stored                  Reason = iota // the response was stored
	NoLifetime                            // neither the response nor proxy_cache_valid gives a lifetime
	AlreadyStale                          // expired on arrival and cannot be revalidated
	ResponseNoStore                       // Cache-Control: no-store
	ResponsePrivate                       // Cache-Control: private
	ResponseNoCache                       // Cache-Control: no-cache without a validator
	AccelExpiresZero                      // X-Accel-Expires: 0
	RequestNoStore                        // the client's Cache-Control: no-store
	RequestHasAuthorization               // Authorization, and the response does not allow sharing
	SetsCookie                            // Set-Cookie
	VaryWildcard                          // Vary: *
	VaryTooLong                           // Vary exceeds maxVary
	PartialResponse                       // 206 or Content-Range, but no slice was requested
	HeadResponse                          // a response to HEAD has no body
	SwitchingProtocols                    // status 101
	StatusNotUnderstood                   // must-understand with an unknown status
	ProxyNoCache                          // proxy_no_cache
	TooFewUses                            // proxy_cache_min_uses
	RangeBeyondMaxOffset                  // proxy_cache_max_range_offset
	Unbuffered                            // proxy_buffering off, or X-Accel-Buffering: no
	AccelRedirected                       // X-Accel-Redirect: another location responds
	KeyTooLong                            // the key exceeds the store's limit
	LockTimedOut                          // proxy_cache_lock_timeout
	SliceMismatch                         // the slices do not belong to one response
	Purged                                // purged during the fetch
	TooLarge                              // exceeds max_size or the header size limit
	StoreFailed                           // the store returned an error, which it has logged
	Truncated                             // the body ended early
	numReasons
)

var reasonTexts = [numReasons]string{
	Stored: "stored", NoLifetime: "no lifetime", AlreadyStale: "already stale", ResponseNoStore: "no-store",
	ResponsePrivate: "private", ResponseNoCache: "no-cache without validator", AccelExpiresZero: "X-Accel-Expires: 0",
	RequestNoStore: "no-store in the request", RequestHasAuthorization: "Authorization in the request", SetsCookie: "Set-Cookie",
	VaryWildcard: "Vary: *", VaryTooLong: "Vary too long", PartialResponse: "partial reply", HeadResponse: "reply to HEAD",
	SwitchingProtocols: "another protocol", StatusNotUnderstood: "status not understood", ProxyNoCache: "proxy_no_cache", TooFewUses: "fewer than proxy_cache_min_uses",
	RangeBeyondMaxOffset: "range beyond proxy_cache_max_range_offset", Unbuffered: "unbuffered", AccelRedirected: "X-Accel-Redirect",
	KeyTooLong: "key too long", LockTimedOut: "proxy_cache_lock_timeout", SliceMismatch: "slices do not fit",
	Purged: "purged meanwhile", TooLarge: "too large", StoreFailed: "store failed", Truncated: "broke off",
}

// String returns the reason as it appears in the debug log.
func (r Reason) String() string { return reasonTexts[r] }
