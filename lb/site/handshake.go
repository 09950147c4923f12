package site

import (
	"crypto/tls"
	"errors"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/client"
	"github.com/weir-lb/weir/lb/statuszone"
	"github.com/weir-lb/weir/lb/tlsconfig"
	"github.com/weir-lb/weir/lb/wire"
)

// CountHandshake calls count with the outcome of a TLS handshake, and again if the client did not speak TLS or its certificate
// failed the verification.
func CountHandshake(err error, state client.TLSInfo, count func(statuszone.HandshakeOutcome)) {
	count(handshakeOutcome(err, state))
	if err != nil && isMalformedHandshake(err) {
		count(statuszone.NotTLS)
	}
	if info, ok := state.(*tlsconfig.ConnInfo); ok && err == nil {
		if o, failed := clientCertFailure(&info.ClientVerification); failed {
			count(o)
		}
	}
}

// isMalformedHandshake reports whether the client has sent what no configuration accepts.
func isMalformedHandshake(err error) bool {
	if _, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		return true
	}
	return containsAny(err.Error(), "local error: tls: error decoding message", "local error: tls: unexpected message",
		"unexpected handshake message", "handshake message of length")
}

func containsAny(text string, words ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(text, w) })
}

// LacksCertificate reports whether a handshake failed with err because the server's configuration names a certificate that does
// not exist. A certificate that ACME has yet to issue is not a fault of the configuration.
func LacksCertificate(server *config.Server, err error) bool {
	_, missing := errors.AsType[tlsconfig.MissingCertificateError](err)
	return missing && server.ACMECertificateID == ""
}

// handshakeOutcome classifies a handshake result. crypto/tls has no typed errors for this, so it matches on the
// message.
func handshakeOutcome(err error, state client.TLSInfo) statuszone.HandshakeOutcome {
	info, ok := state.(*tlsconfig.ConnInfo)
	if err == nil {
		if ok && info.Resumed() {
			return statuszone.SessionResumed
		}
		return statuszone.FullHandshake
	}
	text := err.Error()
	switch {
	case errors.Is(err, wire.ErrTimeout):
		return statuszone.TimedOut
	case strings.HasPrefix(text, "remote error") && containsAny(text, "certificate"):
		return statuszone.ServerCertRejected
	case containsAny(text, "unsupported versions", "older than TLS", "protocol version"):
		return statuszone.NoCommonProtocol
	case containsAny(text, "no cipher suite"):
		return statuszone.NoCommonCipher
	}
	return statuszone.OtherFailure
}

// clientCertFailure returns the reason why client certificate verification failed, if it did.
func clientCertFailure(v *tlsconfig.VerifyResult) (o statuszone.HandshakeOutcome, failed bool) {
	switch {
	case v.RejectStatus == tlsconfig.StatusNoCert:
		return statuszone.NoClientCert, true
	case v.Expired():
		return statuszone.ExpiredCert, true
	case v.Revoked():
		return statuszone.RevokedCert, true
	}
	return statuszone.OtherCertError, v.CertPresent && v.ErrorCode != 0
}
