package tlsconfig

import "fmt"

// OpenSSL's certificate verification error codes.
const (
	codeUnspecified               = 1
	codeNoIssuer                  = 2
	codeNoCRL                     = 3
	codeBadCRLSignature           = 8
	codeNotYetValid               = 9
	codeExpired                   = 10
	codeCRLNotYetValid            = 11
	codeCRLExpired                = 12
	codeSelfSignedLeaf            = 18
	codeSelfSignedInChain         = 19
	codeNoLocalIssuer             = 20
	codeLeafNotVerified           = 21
	codeRevoked                   = 23
	codePathLengthExceeded        = 25
	codeBadPurpose                = 26
	codeInvalidCA                 = 79
	codePermittedSubtreeViolation = 47

	// OCSP results use negative codes of weir's own instead of OpenSSL's.
	codeOCSPRevoked = -1
	codeOCSPUnknown = -2
	codeOCSPFailed  = -3
)

// verifyErrorText returns OpenSSL 3's message for a code.
func verifyErrorText(code int) string {
	if text, ok := verifyErrorTexts[code]; ok {
		return text
	}
	return fmt.Sprintf("unknown certificate verification error %d", code)
}

var verifyErrorTexts = map[int]string{
	0:                             "ok",
	codeUnspecified:               "unspecified certificate verification error",
	codeNoIssuer:                  "unable to get issuer certificate",
	codeNoCRL:                     "unable to get certificate CRL",
	codeBadCRLSignature:           "CRL signature failure",
	codeNotYetValid:               "certificate is not yet valid",
	codeExpired:                   "certificate has expired",
	codeCRLNotYetValid:            "CRL is not yet valid",
	codeCRLExpired:                "CRL has expired",
	codeSelfSignedLeaf:            "self-signed certificate",
	codeSelfSignedInChain:         "self-signed certificate in certificate chain",
	codeNoLocalIssuer:             "unable to get local issuer certificate",
	codeLeafNotVerified:           "unable to verify the first certificate",
	codeRevoked:                   "certificate revoked",
	codePathLengthExceeded:        "path length constraint exceeded",
	codeBadPurpose:                "unsuitable certificate purpose",
	codeInvalidCA:                 "invalid CA certificate",
	codeOCSPRevoked:               "certificate revoked",
	codeOCSPUnknown:               "certificate status unknown",
	codeOCSPFailed:                "certificate status request failed",
	codePermittedSubtreeViolation: "permitted subtree violation",
}

// isUntrustedCACode reports whether code only means that the chain ends at an unknown CA, which optional_no_ca allows.
func isUntrustedCACode(code int) bool {
	switch code {
	case codeSelfSignedLeaf, codeSelfSignedInChain, codeNoLocalIssuer, codeLeafNotVerified:
		return true
	}
	return false
}
