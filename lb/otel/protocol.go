package otel

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
)

const (
	grpcExportPath    = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	grpcPrefixLen     = 5 // a compression flag and the message length
	protobufMediaType = "application/x-protobuf"
)

// The gRPC status codes that OTLP distinguishes.
const (
	grpcOK                = "0"
	grpcCanceled          = "1"
	grpcDeadlineExceeded  = "4"
	grpcResourceExhausted = "8"
	grpcAborted           = "10"
	grpcOutOfRange        = "11"
	grpcUnavailable       = "14"
	grpcDataLoss          = "15"
)

// Field numbers from google/rpc and google/protobuf, named after their message and field.
const (
	fieldRPCStatusMessage, fieldRPCStatusDetails = 2, 3
	fieldAnyTypeURL, fieldAnyMessage             = 1, 2
	fieldRetryInfoDelay                          = 1
	fieldDurationSeconds, fieldDurationNanos     = 1, 2
)

// grpcProtocol is OTLP/gRPC.
type grpcProtocol struct{}

func (grpcProtocol) frame(length int) []byte {
	return binary.BigEndian.AppendUint32([]byte{0}, uint32(length))
}

func (grpcProtocol) unwrap(resp *http.Response, body []byte) ([]byte, error) {
	get := func(name string) string { return cmp.Or(resp.Trailer.Get(name), resp.Header.Get(name)) }
	status := get("Grpc-Status")
	if status == grpcOK {
		return body[min(len(body), grpcPrefixLen):], nil
	}
	if status == "" {
		const hint = `for an OTLP/HTTP receiver, add "protocol http/protobuf"`
		return nil, classifyHTTPError(resp, fmt.Errorf("HTTP status %d without a gRPC status; %s", resp.StatusCode, hint))
	}
	message, _ := url.PathUnescape(get("Grpc-Message")) // if Grpc-Message cannot be decoded, the error omits it
	err := fmt.Errorf("gRPC status %s: %q", status, message)
	details, _ := base64.RawStdEncoding.DecodeString(strings.TrimRight(get("Grpc-Status-Details-Bin"), "=")) // optional too
	delay, hasRetryInfo := parseRetryInfo(details)
	switch status {
	case grpcCanceled, grpcDeadlineExceeded, grpcAborted, grpcOutOfRange, grpcUnavailable, grpcDataLoss:
		return nil, &retryableError{err, delay}
	case grpcResourceExhausted:
		if hasRetryInfo { // otherwise the request is too large
			return nil, &retryableError{err, delay}
		}
	}
	return nil, err
}

// parseRetryInfo returns the delay of the RetryInfo among the details of a google.rpc.Status, at most maxRetryPeriod.
func parseRetryInfo(status []byte) (delay time.Duration, found bool) {
	for value := range fieldValues(status, fieldRPCStatusDetails) {
		detail, _ := protowire.ConsumeBytes(value)
		typeURL, _ := protowire.ConsumeString(findField(detail, fieldAnyTypeURL))
		if !strings.HasSuffix(typeURL, "/google.rpc.RetryInfo") {
			continue
		}
		info, _ := protowire.ConsumeBytes(findField(detail, fieldAnyMessage))
		duration, _ := protowire.ConsumeBytes(findField(info, fieldRetryInfoDelay))
		seconds, _ := protowire.ConsumeVarint(findField(duration, fieldDurationSeconds))
		nanos, _ := protowire.ConsumeVarint(findField(duration, fieldDurationNanos))
		return min(delayOfSeconds(int64(seconds))+time.Duration(nanos%1e9), maxRetryPeriod), true
	}
	return 0, false
}

// delayOfSeconds converts seconds to a delay between 0 and maxRetryPeriod.
func delayOfSeconds(seconds int64) time.Duration {
	return time.Duration(min(max(seconds, 0), int64(maxRetryPeriod/time.Second))) * time.Second
}

// httpProtocol is OTLP/HTTP with binary protobuf.
type httpProtocol struct{}

func (httpProtocol) frame(int) []byte { return nil }

func (httpProtocol) unwrap(resp *http.Response, body []byte) ([]byte, error) {
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")) // empty on error
	if mediaType != protobufMediaType {
		body = nil
	}
	if resp.StatusCode/100 != 2 {
		message, _ := protowire.ConsumeString(findField(body, fieldRPCStatusMessage))
		return nil, classifyHTTPError(resp, fmt.Errorf("HTTP status %d: %.200q", resp.StatusCode, cmp.Or(message, http.StatusText(resp.StatusCode))))
	}
	if mediaType == "text/html" {
		return nil, fmt.Errorf("HTTP status %d with a web page; the endpoint must be an OTLP/HTTP receiver", resp.StatusCode)
	}
	return body, nil
}

// classifyHTTPError marks err as retryable if the status of the response allows that.
func classifyHTTPError(resp *http.Response, err error) error {
	switch resp.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return &retryableError{err, parseRetryAfter(resp.Header.Get("Retry-After"))}
	}
	return err
}

// parseRetryAfter returns the delay in a Retry-After header, at most maxRetryPeriod, or 0.
func parseRetryAfter(value string) time.Duration {
	if date, err := http.ParseTime(value); err == nil {
		return min(max(time.Until(date), 0), maxRetryPeriod)
	}
	seconds, _ := strconv.ParseInt(value, 10, 64) // 0 for a syntax error
	return delayOfSeconds(seconds)
}
