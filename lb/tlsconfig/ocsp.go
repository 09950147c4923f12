package tlsconfig

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
)

const (
	responderTimeout    = 60 * time.Second // timeout of an OCSP query, as in nginx
	maxOCSPResponseSize = 64 << 10
	maxClockSkew        = 5 * time.Minute
)

// OCSPClient queries OCSP responders (RFC 6960) and caches the responses for server certificates. It outlives
// generations and is safe for concurrent use.
type OCSPClient struct {
	Tasks *task.Supervisor // supervises the renewals; set it before the first use
	Host  host.Host        // connects to the responders; set it before the first use
	// IsAllowed, unless nil, limits the addresses of responders. Set it before the first use.
	IsAllowed func(netip.Addr) bool

	log             func(text string)
	fetchViaCluster ClusterOCSPFetchFunc
	client          *http.Client
	ctx             context.Context
	cancel          context.CancelFunc
	renewalsRunning sync.WaitGroup

	mu       sync.Mutex
	staplers map[StapleID]*ocspStapler
}

// NewOCSPClient returns an OCSPClient that reports background errors to log. share is nil outside a cluster.
func NewOCSPClient(log func(text string), share ClusterOCSPFetchFunc) *OCSPClient {
	if share == nil {
		share = func(_ context.Context, _ StapleID, fetch func() error, _ func([]byte) error) error { return fetch() }
	}
	r := &OCSPClient{log: log, fetchViaCluster: share, staplers: map[StapleID]*ocspStapler{}}
	transport := host.NewHTTPTransport(func(ctx context.Context, network, address string) (net.Conn, error) {
		return r.Host.Dialer(net.Dialer{Control: r.checkAddress})(ctx, network, address) // Host is not set yet
	})
	transport.DisableKeepAlives = true
	transport.ForceAttemptHTTP2 = true
	r.client = host.NewHTTPClient(transport, responderTimeout)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// checkAddress runs after the lookup of a responder's name, and before each attempt to connect.
func (r *OCSPClient) checkAddress(_, address string, _ syscall.RawConn) error {
	if r.IsAllowed == nil {
		return nil
	}
	if at, err := netip.ParseAddrPort(address); err != nil || !r.IsAllowed(at.Addr()) {
		return errors.New("an OCSP responder must not have this address")
	}
	return nil
}

// Close cancels the queries in flight and waits for background renewals to end.
func (r *OCSPClient) Close() {
	r.cancel()
	r.renewalsRunning.Wait()
}

// query returns the unverified OCSP response for c. If responder is empty, it uses the URL in the certificate.
func (r *OCSPClient) query(c, issuer *x509.Certificate, responder string) ([]byte, error) {
	responder = cmp.Or(responder, responderURL(c))
	if responder == "" {
		return nil, fmt.Errorf("no OCSP responder URL in the certificate")
	}
	ocspRequest, err := ocsp.CreateRequest(c, issuer, nil)
	if err != nil {
		return nil, err
	}
	// Use GET, as nginx does, so that intermediate caches can answer (RFC 5019, 5).
	address := strings.TrimSuffix(responder, "/") + "/" + url.PathEscape(base64.StdEncoding.EncodeToString(ocspRequest))
	request, err := http.NewRequestWithContext(r.ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	response, err := r.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("OCSP responder sent status %d", response.StatusCode)
	}
	return io.ReadAll(io.LimitReader(response.Body, maxOCSPResponseSize))
}

func responderURL(c *x509.Certificate) string {
	if len(c.OCSPServer) == 0 {
		return ""
	}
	return c.OCSPServer[0]
}
