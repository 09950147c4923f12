package otel

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
)

const (
	exportTimeout    = 10 * time.Second // OTLP's default
	maxResponseBytes = 64 << 10
	// An idle connection is closed before it would be pinged, because gRPC servers object to that. The pings find a
	// collector that has vanished while exports kept its connection busy.
	idleConnTimeout, pingAfterSilence = 20 * time.Second, 30 * time.Second
)

// protocol is OTLP/gRPC or OTLP/HTTP.
type protocol interface {
	// frame returns the bytes that precede a request message of this length.
	frame(length int) []byte
	// unwrap returns the ExportTraceServiceResponse in a response, or why the export failed.
	unwrap(resp *http.Response, body []byte) ([]byte, error)
}

// retryableError is a failure after which OTLP allows sending the same request again.
type retryableError struct {
	error
	delay time.Duration // how long the collector asks all exports to wait; 0 if it does not say
}

// client sends batches of spans to a collector. It is safe for concurrent use.
type client struct {
	exportEnvelope
	protocol  protocol
	url       string
	header    http.Header
	transport *http.Transport
}

func newClient(conf *config.OTel, o *Options) (*client, error) {
	e := conf.Exporter
	transport, err := newTransport(e, o)
	if err != nil {
		return nil, err
	}
	c := &client{exportEnvelope: newEnvelope(conf, o), header: http.Header{}, transport: transport}
	for _, h := range e.Headers {
		c.header.Add(h.Name, h.Value.Value)
	}
	c.header.Set("User-Agent", "weir/"+o.Version)
	scheme := "http://"
	host := e.Endpoint
	if e.TLS {
		scheme = "https://"
	}
	if strings.HasPrefix(host, "unix:") {
		host = "localhost"
	}
	if e.HTTPPath == "" {
		c.protocol = grpcProtocol{}
		c.url = scheme + host + grpcExportPath
		c.header.Set("Content-Type", "application/grpc")
		c.header.Set("Te", "trailers")
		return c, nil
	}
	defaultPort := map[bool]string{false: ":80", true: ":443"}[e.TLS]
	c.protocol = httpProtocol{}
	c.url = scheme + strings.TrimSuffix(host, defaultPort) + e.HTTPPath
	c.header.Set("Content-Type", protobufMediaType)
	return c, nil
}

func newTransport(e *config.OTelExporter, o *Options) (*http.Transport, error) {
	dial := o.Host.Dialer(net.Dialer{Timeout: exportTimeout})
	t := host.NewHTTPTransport(dial)
	t.DisableCompression = true
	t.TLSHandshakeTimeout = exportTimeout
	t.IdleConnTimeout = idleConnTimeout
	t.MaxIdleConnsPerHost = maxConcurrency(e)
	t.HTTP2 = &http.HTTP2Config{SendPingTimeout: pingAfterSilence}
	t.Protocols = new(http.Protocols)
	isGRPC := e.HTTPPath == ""
	t.Protocols.SetHTTP1(!isGRPC)
	t.Protocols.SetHTTP2(e.TLS)
	t.Protocols.SetUnencryptedHTTP2(isGRPC && !e.TLS)
	if path, ok := strings.CutPrefix(e.Endpoint, "unix:"); ok {
		t.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			if !o.AllowedUnixSockets.Allows(path) {
				return nil, errors.New(`"sockets" in the "shared_config" block does not allow this socket`)
			}
			return dial(ctx, "unix", path)
		}
	}
	if !e.TLS || e.TrustedCertificate == "" {
		return t, nil
	}
	text, err := o.ReadFile(e.TrustedCertificate)
	roots := x509.NewCertPool()
	if err == nil && !roots.AppendCertsFromPEM(config.NormalizeFileText(text)) {
		err = errors.New("the file contains no PEM certificate")
	}
	if err != nil {
		return nil, e.Pos.Errorf("cannot load trusted_certificate %q: %v", e.TrustedCertificate, err)
	}
	t.TLSClientConfig = &tls.Config{RootCAs: roots}
	return t, nil
}

// export sends a batch once and returns the number of spans that the collector accepted. If any were not accepted, err
// says why.
func (c *client) export(ctx context.Context, b spanBatch) (accepted int, err error) {
	ctx, cancel := context.WithTimeout(ctx, exportTimeout)
	defer cancel()
	header := c.appendHeader(nil, len(b.encodedSpans))
	header = append(c.protocol.frame(len(header)+len(b.encodedSpans)), header...)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, nil)
	if err != nil {
		return 0, err
	}
	body := func() io.ReadCloser {
		return io.NopCloser(io.MultiReader(bytes.NewReader(header), bytes.NewReader(b.encodedSpans)))
	}
	req.Header = c.header
	req.Body = body()
	req.ContentLength = int64(len(header) + len(b.encodedSpans))
	req.GetBody = func() (io.ReadCloser, error) { return body(), nil } // lets the transport resend the request after a GOAWAY
	message, err := c.roundTrip(req)
	if err != nil {
		return 0, err
	}
	if rejected, reason := parseResponse(message); rejected > 0 {
		return b.spanCount - int(min(rejected, uint64(b.spanCount))), fmt.Errorf("rejected by the collector: %q", reason)
	}
	return b.spanCount, nil
}

// roundTrip sends a request and returns the response message.
func (c *client) roundTrip(req *http.Request) ([]byte, error) {
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		c.transport.CloseIdleConnections() // the collector may have vanished without closing the connection
		return nil, &retryableError{error: err}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return nil, &retryableError{error: err}
	}
	return c.protocol.unwrap(resp, body)
}
