package control

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/node/feature/identity"
)

// Trust says how a server's certificate is verified. Without either field, it needs a CA of the system and the URL's host name. With
// both, it must pass both checks.
type Trust struct {
	// CAs replaces the CAs of the system.
	CAs *x509.CertPool
	// Pins lists keys in the form of identity.Pin, one of which must have signed the certificate. Host names do not matter.
	Pins []string
}

// ErrPlainHTTP is the refusal to expose a token.
var ErrPlainHTTP = errors.New("weir refuses to send a token over plain HTTP, except to a loopback address; use https://")

var errWrongPin = errors.New(`the server's certificate does not match the pin; compare the pin with "weir cluster identity" on a node, ` +
	`and check that the URL is that cluster's "api_listen" port (an "api" location needs no pin)`)

// newTransport returns the transport for all servers. The contexts of the requests limit its waits.
func newTransport(o *RemoteOptions) *http.Transport {
	dialLoopback := o.Host.Dialer(net.Dialer{Control: refuseUnlessLoopback})
	t := host.NewHTTPTransport(func(ctx context.Context, network, address string) (net.Conn, error) {
		if ctx.Value(loopbackOnlyKey{}) != nil {
			return dialLoopback(ctx, network, address)
		}
		return o.Host.Dial(ctx, network, address)
	})
	t.ExpectContinueTimeout = 5 * time.Second
	t.Proxy = func(r *http.Request) (*url.URL, error) {
		if r.URL.Scheme != "https" {
			return nil, nil // a proxy would see the request
		}
		return http.ProxyFromEnvironment(r)
	}
	t.TLSClientConfig = &tls.Config{RootCAs: o.Trust.CAs}
	if len(o.Trust.Pins) > 0 {
		t.TLSClientConfig.InsecureSkipVerify = o.Trust.CAs == nil // verifyPin takes the place of the standard check
		t.TLSClientConfig.VerifyConnection = o.Trust.verifyPin
	}
	return t
}

// loopbackOnlyKey marks the context of a request that carries a token without TLS.
type loopbackOnlyKey struct{}

// refuseUnlessLoopback is a net.Dialer.Control function. It sees the address that a name has resolved to.
func refuseUnlessLoopback(_, address string, _ syscall.RawConn) error {
	if to, err := netip.ParseAddrPort(address); err != nil || !to.Addr().IsLoopback() {
		return ErrPlainHTTP
	}
	return nil
}

// checkPlainHTTP refuses a URL that is known to expose the token, even if another server would be used.
func (o *RemoteOptions) checkPlainHTTP(u *url.URL) error {
	address, err := netip.ParseAddr(u.Hostname())
	isOtherMachine := err == nil && !address.IsLoopback()
	if isOtherMachine && u.Scheme == "http" && o.Token != "" {
		return fmt.Errorf("%s: %w", u, ErrPlainHTTP)
	}
	return nil
}

// verifyPin checks that a pinned key has signed the server's certificate. Anyone can present the pinned certificate itself.
func (t Trust) verifyPin(state tls.ConnectionState) error {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	for _, c := range slices.Concat(state.PeerCertificates, slices.Concat(state.VerifiedChains...)) {
		if slices.Contains(t.Pins, identity.Pin(c)) {
			options.Roots.AddCert(c)
		} else {
			options.Intermediates.AddCert(c)
		}
	}
	_, err := state.PeerCertificates[0].Verify(options)
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return errWrongPin
	}
	return err
}

// explain returns what to do about a failed TLS handshake, or nil if err is another error.
func (t Trust) explain(err error) error {
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	hostname, isWrongHost := errors.AsType[x509.HostnameError](err)
	op, isOp := errors.AsType[*net.OpError](err)
	isUnknown := errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.SystemRootsError))
	switch {
	case errors.Is(err, errWrongPin):
		return errWrongPin
	case errors.As(err, new(tls.RecordHeaderError)):
		return errors.New("the port does not speak TLS; check the port, or use http://")
	case isOp && op.Err.Error() == "tls: internal error": // the type of an alert is not exported
		return errors.New("the server has no certificate; the node may not have joined its cluster yet")
	case isUnknown && t.CAs != nil:
		return errors.New(`the server's certificate is not signed by a CA in the CA file; ` +
			`for an "api_listen" port, "weir cluster identity --pem" on a node prints the right one`)
	case isUnknown:
		return errors.New(`the server's certificate is signed by an unknown authority; for an "api_listen" port, ` +
			`set --pin or WEIR_PIN to what "weir cluster identity" prints on a node; for a private CA, use --ca-file`)
	case isWrongHost:
		return fmt.Errorf(`%w; use one of its names, or for an "api_listen" port, set --pin or WEIR_PIN `+
			`to what "weir cluster identity" prints on a node`, hostname)
	case isInvalid && invalid.Reason == x509.Expired:
		return fmt.Errorf("%w; renew the server's certificate, or correct the clock", invalid)
	}
	return nil
}
