package otel

import "testing"

// FuzzCollectorResponse checks that no response can cause a panic or stop exports for longer than maxRetryPeriod.
func FuzzCollectorResponse(f *testing.F) {
	duration := appendVarint(appendVarint(nil, fieldDurationSeconds, 1<<62), fieldDurationNanos, 5)
	detail := appendBytes(nil, fieldAnyTypeURL, "type.googleapis.com/google.rpc.RetryInfo")
	detail = appendBytes(detail, fieldAnyMessage, appendBytes(nil, fieldRetryInfoDelay, duration))
	f.Add(appendBytes(nil, fieldRPCStatusDetails, detail))
	for _, seed := range []string{"", "-1", "99999999999999999999", "Fri, 31 Dec 9999 23:59:59 GMT"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		parseResponse(data)
		fromStatus, _ := parseRetryInfo(data)
		fromHeader := parseRetryAfter(string(data))
		if min(fromStatus, fromHeader) < 0 || max(fromStatus, fromHeader) > maxRetryPeriod {
			t.Errorf("got the delays %v and %v", fromStatus, fromHeader)
		}
	})
}
