package discovery

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/host"
)

// maxJSONValueSize limits one JSON value of a response: a Consul instance, an EndpointSlice or a watch event. Responses are
// decoded value by value, so this bounds the memory. Kubernetes stores no object over 1.5 MiB.
const maxJSONValueSize = 2 << 20

// valueTooLargeError is the limit that a JSON value has exceeded.
type valueTooLargeError int

func (e valueTooLargeError) Error() string {
	return fmt.Sprintf("the discovery provider's response has an entry of more than %d MiB", int(e)>>20)
}

// maxConcurrentRequests limits the requests to a registry that are waiting for a connection or for the response headers, not
// counting Consul's blocking queries.
const maxConcurrentRequests = 4

// registryClient sends the requests for all services of a provider. It uses no HTTP proxy and follows no redirect, so that
// the token goes only to the configured address.
type registryClient struct {
	conf      *config.DiscoveryProvider
	address   string // host:port
	readFile  func(name string) ([]byte, error)
	dial      host.DialFunc
	transport *http.Transport
	// queryTransport sends the requests that take one of the requestSlots. For Consul it has at most one connection per slot.
	// Otherwise each of thousands of queries could start a dial, and leave it running when another connection becomes idle.
	queryTransport *http.Transport
	// requestSlots makes a burst of requests reuse connections. Without it, each would dial before the first one has learned
	// that the server multiplexes.
	requestSlots chan struct{}
	maxValueSize int // limits one JSON value of a response
	// maxSlotTime, unless 0, is the time after which a request leaves its slot, so that slow responses do not delay other requests.
	maxSlotTime time.Duration
}

func newRegistryClient(conf *config.DiscoveryProvider, readFile func(string) ([]byte, error), dial host.DialFunc) *registryClient {
	c := &registryClient{
		conf:         conf,
		address:      providerAddress(conf),
		readFile:     readFile,
		dial:         dial,
		requestSlots: make(chan struct{}, maxConcurrentRequests),
		maxValueSize: maxJSONValueSize,
	}
	c.transport = host.NewHTTPTransport(dial)
	c.transport.DialTLSContext = c.dialTLS
	c.transport.ForceAttemptHTTP2 = true
	c.transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: longPollTimeout / 2, PingTimeout: conf.Timeout}
	c.transport.MaxIdleConnsPerHost = maxConcurrentRequests + maxBlockingQueries
	c.transport.IdleConnTimeout = 2 * longPollTimeout
	c.queryTransport = c.transport // a Kubernetes watch keeps its connection after it has left its slot
	if conf.Kind == config.Consul {
		c.queryTransport = c.transport.Clone()
		c.queryTransport.MaxConnsPerHost = maxConcurrentRequests
	}
	return c
}

func (c *registryClient) closeIdleConns() {
	c.transport.CloseIdleConnections()
	c.queryTransport.CloseIdleConnections()
}

// providerAddress returns the host and port of a provider. In a pod, the environment takes precedence over the DNS name of the
// API server, which a pod in the host's network cannot resolve.
func providerAddress(conf *config.DiscoveryProvider) string {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	port := os.Getenv("KUBERNETES_SERVICE_PORT")
	if !conf.InCluster() || host == "" {
		return conf.Address
	}
	return net.JoinHostPort(host, cmp.Or(port, "443"))
}

// dialTLS reads the certificates for each connection, so that it uses renewed ones.
func (c *registryClient) dialTLS(ctx context.Context, network, addr string) (net.Conn, error) {
	conf, err := c.loadTLSConfig()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.conf.Timeout)
	defer cancel()
	plain, err := c.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	conn := tls.Client(plain, conf)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close() // the handshake error is the one to report
		return nil, err
	}
	return conn, nil
}

// CheckCredentialFiles returns an error if a provider's token or certificates cannot be used. It sends no request.
func (r *Registries) CheckCredentialFiles(conf *config.DiscoveryProvider) error {
	c := newRegistryClient(conf, r.ReadFile, r.dialer(conf))
	_, err := c.loadTLSConfig()
	if err == nil {
		_, err = c.readTokenOrNameFile(conf.TokenFile)
	}
	return err
}

func (c *registryClient) loadTLSConfig() (*tls.Config, error) {
	host, _, _ := net.SplitHostPort(c.address) // an invalid address fails when it is dialed
	conf := &tls.Config{ServerName: cmp.Or(c.conf.ServerName, host), NextProtos: []string{"h2", "http/1.1"}}
	if name := c.conf.TrustedCertificate; name != "" {
		text, err := c.readText(name)
		if err != nil {
			return nil, err
		}
		conf.RootCAs = x509.NewCertPool()
		if !conf.RootCAs.AppendCertsFromPEM([]byte(text)) {
			return nil, fmt.Errorf("no PEM certificate in %q", name)
		}
	}
	if c.conf.Certificate != "" {
		chain, chainErr := c.readText(c.conf.Certificate)
		key, keyErr := c.readText(c.conf.CertificateKey)
		pair, err := tls.X509KeyPair([]byte(chain), []byte(key))
		err = cmp.Or(chainErr, keyErr, err)
		if err != nil {
			return nil, fmt.Errorf("cannot load certificate %q: %w", c.conf.Certificate, err)
		}
		conf.Certificates = []tls.Certificate{pair}
	}
	return conf, nil
}

// readText returns the text of a file without surrounding white space.
func (c *registryClient) readText(name string) (string, error) {
	text, err := c.readFile(name)
	return ascii.TrimSpace(string(config.DecodeText(text))), err
}

// readTokenOrNameFile returns the contents of a file that holds a token or a name, or "" if name is empty.
func (c *registryClient) readTokenOrNameFile(name string) (string, error) {
	if name == "" {
		return "", nil
	}
	word, err := c.readText(name)
	if err == nil && (word == "" || strings.ContainsFunc(word, func(c rune) bool { return c <= ' ' || c > '~' })) {
		return "", fmt.Errorf("file %q must contain a single token or name: printable ASCII without spaces", name)
	}
	return word, err
}

// statusError is an HTTP status other than 200 or 201, or the equivalent event in a Kubernetes watch.
type statusError struct {
	Code    int
	Message string
	Details struct{ RetryAfterSeconds int }
}

// Error returns the status and the registry's message.
func (e *statusError) Error() string {
	text := ascii.TrimSpace(fmt.Sprintf("%d %s", e.Code, http.StatusText(e.Code)))
	if e.Code == http.StatusUnauthorized || e.Code == http.StatusForbidden {
		text += " (check the token and its permissions)"
	}
	if e.Message != "" {
		text += fmt.Sprintf(": %.300q", e.Message)
	}
	return text
}

// StatusCode returns the HTTP status with which a registry has refused a request, or 0 for any other error.
func StatusCode(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.Code
	}
	return 0
}

// These errors mean that the network or a slow registry has failed a request. They are parts of longer messages.
var (
	errRequestFailed      = errors.New("failed")
	errRequestTimedOut    = errors.New("timed out")
	errIncompleteResponse = errors.New("incomplete response")
)

// registryResponse is a successful response whose body is JSON.
type registryResponse struct {
	header             http.Header
	token              string // the token of the request
	decoder            *json.Decoder
	body               io.Reader
	readErr            error // the last error of body
	maxValueSize       int
	jsonValueBytesLeft int // bytes that may still be read for the JSON value being decoded
	elements           int // the number of elements that decodeElements has reached
	ctx                context.Context
	onProgress         func() // called after each read of body; may be nil
	close              func()
}

func (c *registryClient) newRequest(method, path string, query url.Values) *http.Request {
	target := &url.URL{Scheme: "http", Host: c.address, Path: path, RawQuery: query.Encode()}
	if c.conf.TLS {
		target.Scheme = "https"
	}
	return &http.Request{Method: method, URL: target, Header: http.Header{"Accept": {"application/json"}, "User-Agent": {"weir"}}}
}

// authorize adds the token to a request, and returns it.
func (c *registryClient) authorize(req *http.Request) (token string, err error) {
	token, err = c.readTokenOrNameFile(c.conf.TokenFile) // read for each request, because tokens rotate
	switch {
	case token == "" || err != nil:
	case c.conf.Kind == config.Consul:
		req.Header.Set("X-Consul-Token", token)
	default:
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return token, err
}

// roundTrip sends a request. Unless it is a blocking query, it first waits for one of the requestSlots.
func (c *registryClient) roundTrip(req *http.Request, blocking bool) (*http.Response, error) {
	if blocking {
		return c.transport.RoundTrip(req)
	}
	select {
	case c.requestSlots <- struct{}{}:
	case <-req.Context().Done():
		return nil, req.Context().Err()
	}
	leaveSlot := sync.OnceFunc(func() { <-c.requestSlots })
	defer leaveSlot()
	if c.maxSlotTime > 0 {
		defer time.AfterFunc(c.maxSlotTime, leaveSlot).Stop()
	}
	return c.queryTransport.RoundTrip(req)
}

// responseWait is how much longer than the configured timeout a response may take.
type responseWait struct {
	header time.Duration
	// stream limits the whole body of a watch. Without it, the body may pause for as long as the header may take, until maxResponseTime.
	stream time.Duration
}

// maxResponseTime limits a response that keeps making progress.
const maxResponseTime = 5 * time.Minute

// get sends a GET request; see send.
func (c *registryClient) get(ctx context.Context, path string, query url.Values, wait responseWait) (*registryResponse, error) {
	return c.send(ctx, c.newRequest(http.MethodGet, path, query), wait)
}

// send sends a request. The caller must close the response.
func (c *registryClient) send(ctx context.Context, req *http.Request, wait responseWait) (*registryResponse, error) {
	token, err := c.authorize(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	start := time.Now()
	timeout := wait.header + c.conf.Timeout
	deadline := time.AfterFunc(timeout, func() { cancel(fmt.Errorf("request to %s %w", c.address, errRequestTimedOut)) })
	isBlockingQuery := c.conf.Kind == config.Consul && wait.header > 0
	resp, err := c.roundTrip(req.WithContext(ctx), isBlockingQuery)
	if err != nil {
		deadline.Stop()
		defer cancel(nil)
		return nil, cmp.Or(context.Cause(ctx), fmt.Errorf("request to %s %w: %w", c.address, errRequestFailed, withoutSocketAddresses(err)))
	}
	r := &registryResponse{header: resp.Header, token: token, body: resp.Body, maxValueSize: c.maxValueSize, jsonValueBytesLeft: c.maxValueSize, ctx: ctx}
	if wait.stream > 0 {
		deadline.Reset(wait.stream + c.conf.Timeout)
	} else {
		r.onProgress = func() {
			if time.Since(start) < maxResponseTime {
				deadline.Reset(timeout)
			}
		}
	}
	r.close = func() {
		deadline.Stop()
		_ = resp.Body.Close() // a Close error does not matter for a response body
		cancel(nil)
	}
	r.decoder = json.NewDecoder(r)
	if resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusCreated {
		return r, nil
	}
	defer r.close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // ignore read errors: the body only adds detail to the HTTP status error
	status := struct{ Message string }{ascii.TrimSpace(string(text))}
	_ = json.Unmarshal(text, &status) // ignore errors: only Kubernetes sends a JSON Status; Consul sends plain text
	if token != "" {                  // a proxy may quote the request
		status.Message = strings.ReplaceAll(status.Message, token, "(hidden)")
	}
	refusal := &statusError{Code: resp.StatusCode, Message: status.Message}
	refusal.Details.RetryAfterSeconds, _ = strconv.Atoi(resp.Header.Get("Retry-After")) // neither registry sends a date
	return nil, refusal
}

// withoutSocketAddresses removes the local port from a network error, so that a repeated failure has the same text.
func withoutSocketAddresses(err error) error {
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		return fmt.Errorf("cannot resolve %s", e.Name)
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		return e.Err
	}
	return err
}

// Read reads from the body. It fails once the current JSON value exceeds maxValueSize.
func (r *registryResponse) Read(p []byte) (int, error) {
	if r.jsonValueBytesLeft == 0 {
		return 0, valueTooLargeError(r.maxValueSize)
	}
	n, err := r.body.Read(p[:min(len(p), r.jsonValueBytesLeft)])
	r.jsonValueBytesLeft -= n
	r.readErr = err
	if r.onProgress != nil {
		r.onProgress()
	}
	return n, err
}

// drain reads the little that follows the last JSON value, so that the connection can be reused.
func (r *registryResponse) drain() {
	_, _ = io.CopyN(io.Discard, r.body, 4<<10) // after an error, the connection is just not reused
}

// decode decodes the next JSON value. The error wraps io.EOF if the response ended before it.
func (r *registryResponse) decode(v any) error {
	r.jsonValueBytesLeft = r.maxValueSize
	return r.describeReadError(r.decoder.Decode(v))
}

// decodeElements calls the function "each" for every element of the next JSON array (open is '[') or every member of
// the next object (open is '{'). That function must decode the element, or the member's value.
func (r *registryResponse) decodeElements(open json.Delim, each func(name string) error) error {
	token, err := r.decoder.Token()
	if err == nil && token != open {
		err = fmt.Errorf("expected %q in the JSON response", open)
	}
	for err == nil && r.decoder.More() {
		if open == '{' {
			token, err = r.decoder.Token()
			if err != nil {
				break
			}
		}
		name, _ := token.(string)
		r.elements++
		if err := each(name); err != nil {
			return err
		}
	}
	if err == nil {
		_, err = r.decoder.Token() // read the closing bracket, which a truncated response lacks
	}
	return r.describeReadError(err)
}

// describeReadError explains an error from reading the response.
func (r *registryResponse) describeReadError(err error) error {
	switch {
	case err == nil, errors.Is(err, valueTooLargeError(r.maxValueSize)):
		return err
	case r.ctx.Err() != nil:
		return context.Cause(r.ctx)
	case errors.Is(err, r.readErr), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: %w", errIncompleteResponse, withoutSocketAddresses(err))
	}
	return fmt.Errorf("malformed response: %.200s", err)
}

// maxNameLength is the length of the longest DNS name, and of the longest name of a Kubernetes object.
const maxNameLength = 253

// boundedString is a JSON string that stays in memory after its response. One that is too long for any name is cut off, but
// remains too long.
type boundedString string

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *boundedString) UnmarshalText(text []byte) error {
	*s = boundedString(text[:min(len(text), maxNameLength+2)]) // one for a trailing dot, and one too many
	return nil
}
