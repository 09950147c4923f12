package cert

import "fmt"

// OpenSSL's certificate verification error codes.
const (
	codeUnspecified        = 1
	codeNoIssuer           = 2
	codeNoCRL              = 3
	codeCRLSignature       = 8
	codeNotYetValid        = 9
	codeExpired            = 10
	codeCRLNotYetValid     = 11
	codeCRLExpired         = 12
	codeSelfSignedLeaf     = 18
	codeSelfSignedInChain  = 19
	codeNoLocalIssuer      = 20
	codeLeafNotVerified    = 21
	codeRevoked            = 23
	codePathLength         = 25
	codeBadPurpose         = 26
	codeInvalidCA          = 79
	codePermittedViolation = 47

	// OCSP results, which have no OpenSSL code here.
	codeOCSPRevoked = -1
	codeOCSPUnknown = -2
	codeOCSPFailed  = -3
)

// reasonText returns OpenSSL 3's message for a code.
func reasonText(code int) string {
	switch code {
	case 0:
		return "ok"
	case codeUnspecified:
		return "unspecified certificate verification error"
	case codeNoIssuer:
		return "unable to get issuer certificate"
	case codeNoCRL:
		return "unable to get certificate CRL"
	case codeCRLSignature:
		return "CRL signature failure"
	case codeNotYetValid:
		return "certificate is not yet valid"
	case codeExpired:
		return "certificate has expired"
	case codeCRLNotYetValid:
		return "CRL is not yet valid"
	case codeCRLExpired:
		return "CRL has expired"
	case codeSelfSignedLeaf:
		return "self-signed certificate"
	case codeSelfSignedInChain:
		return "self-signed certificate in certificate chain"
	case codeNoLocalIssuer:
		return "unable to get local issuer certificate"
	case codeLeafNotVerified:
		return "unable to verify the first certificate"
	case codeRevoked:
		return "certificate revoked"
	case codePathLength:
		return "path length constraint exceeded"
	case codeBadPurpose:
		return "unsuitable certificate purpose"
	case codeInvalidCA:
		return "invalid CA certificate"
	case codeOCSPRevoked:
		return "certificate revoked"
	case codeOCSPUnknown:
		return "certificate status unknown"
	case codeOCSPFailed:
		return "certificate status request failed"
	case codePermittedViolation:
		return "permitted subtree violation"
	}
	return fmt.Sprintf("error number %d", code)
}

// isUntrustedCACode reports whether code only means that the chain ends at an unknown CA, which optional_no_ca allows.
func isUntrustedCACode(code int) bool {
	switch code {
	case codeSelfSignedLeaf, codeSelfSignedInChain, codeNoLocalIssuer, codeLeafNotVerified:
		return true
	}
	return false
}
