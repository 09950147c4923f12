package cert

import "crypto/tls"

// suiteAttr is a bit set of the cipher suite properties that an alias can select.
type suiteAttr uint32

const (
	kxECDHE suiteAttr = 1 << iota
	kxRSA
	authRSA
	authECDSA
	encAES128
	encAES256
	encGCM
	encChaCha20
	encCBC
	macSHA1
	macSHA256
	macSHA384
	macAEAD
	sinceTLS12 // not usable before TLS 1.2
)

// cipherSuite is a suite for TLS 1.2 and earlier that both stock OpenSSL and crypto/tls support. RC4 and 3DES are
// omitted: OpenSSL 3 dropped them, so no nginx configuration can select them.
type cipherSuite struct {
	id    uint16
	name  string // OpenSSL's name
	attrs suiteAttr
	bits  int
}

const (
	ecdheECDSA = kxECDHE | authECDSA
	ecdheRSA   = kxECDHE | authRSA
	plainRSA   = kxRSA | authRSA
	gcm        = encGCM | macAEAD | sinceTLS12
	chacha     = encChaCha20 | macAEAD | sinceTLS12
	cbcSHA     = encCBC | macSHA1
	cbcSHA256  = encCBC | macSHA256 | sinceTLS12
)

// cipherSuites returns the suites in OpenSSL's order of preference.
func cipherSuites() []cipherSuite {
	return []cipherSuite{
		{tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, "ECDHE-ECDSA-AES256-GCM-SHA384", ecdheECDSA | encAES256 | gcm, 256},
		{tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, "ECDHE-RSA-AES256-GCM-SHA384", ecdheRSA | encAES256 | gcm, 256},
		{tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-ECDSA-CHACHA20-POLY1305", ecdheECDSA | chacha, 256},
		{tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-RSA-CHACHA20-POLY1305", ecdheRSA | chacha, 256},
		{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, "ECDHE-ECDSA-AES128-GCM-SHA256", ecdheECDSA | encAES128 | gcm, 128},
		{tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, "ECDHE-RSA-AES128-GCM-SHA256", ecdheRSA | encAES128 | gcm, 128},
		{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256, "ECDHE-ECDSA-AES128-SHA256", ecdheECDSA | encAES128 | cbcSHA256, 128},
		{tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256, "ECDHE-RSA-AES128-SHA256", ecdheRSA | encAES128 | cbcSHA256, 128},
		{tls.TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA, "ECDHE-ECDSA-AES256-SHA", ecdheECDSA | encAES256 | cbcSHA, 256},
		{tls.TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA, "ECDHE-RSA-AES256-SHA", ecdheRSA | encAES256 | cbcSHA, 256},
		{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, "ECDHE-ECDSA-AES128-SHA", ecdheECDSA | encAES128 | cbcSHA, 128},
		{tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA, "ECDHE-RSA-AES128-SHA", ecdheRSA | encAES128 | cbcSHA, 128},
		{tls.TLS_RSA_WITH_AES_256_GCM_SHA384, "AES256-GCM-SHA384", plainRSA | encAES256 | gcm, 256},
		{tls.TLS_RSA_WITH_AES_128_GCM_SHA256, "AES128-GCM-SHA256", plainRSA | encAES128 | gcm, 128},
		{tls.TLS_RSA_WITH_AES_128_CBC_SHA256, "AES128-SHA256", plainRSA | encAES128 | cbcSHA256, 128},
		{tls.TLS_RSA_WITH_AES_256_CBC_SHA, "AES256-SHA", plainRSA | encAES256 | cbcSHA, 256},
		{tls.TLS_RSA_WITH_AES_128_CBC_SHA, "AES128-SHA", plainRSA | encAES128 | cbcSHA, 128},
	}
}

// CipherName returns OpenSSL's name of a negotiated cipher suite, such as "ECDHE-RSA-AES128-GCM-SHA256", as $ssl_cipher shows it.
func CipherName(id uint16) string {
	switch id { // fast path for TLS 1.3 suites, the most common, which have standard names
	case tls.TLS_AES_128_GCM_SHA256:
		return "TLS_AES_128_GCM_SHA256"
	case tls.TLS_AES_256_GCM_SHA384:
		return "TLS_AES_256_GCM_SHA384"
	case tls.TLS_CHACHA20_POLY1305_SHA256:
		return "TLS_CHACHA20_POLY1305_SHA256"
	}
	for _, s := range cipherSuites() {
		if s.id == id {
			return s.name
		}
	}
	return tls.CipherSuiteName(id)
}

// cipherAlias is an OpenSSL cipher alias such as AESGCM. It matches the suites that have every attribute in all, at
// least one in any (if nonzero) and none in not.
type cipherAlias struct {
	all, any, not suiteAttr
	none          bool // valid alias that matches no supported suite
}

func (w cipherAlias) matches(s *cipherSuite) bool {
	return !w.none && s.attrs&w.all == w.all && (w.any == 0 || s.attrs&w.any != 0) && s.attrs&w.not == 0
}

// lookupAlias returns the OpenSSL cipher alias with the given name.
func lookupAlias(name string) (cipherAlias, bool) {
	switch name {
	case "ALL", "HIGH", "FIPS":
		return cipherAlias{}, true
	case "kEECDH", "kECDHE", "ECDH":
		return cipherAlias{all: kxECDHE}, true
	case "EECDH", "ECDHE":
		return cipherAlias{any: kxECDHE}, true
	case "kRSA", "RSA":
		return cipherAlias{all: kxRSA}, true
	case "aRSA":
		return cipherAlias{all: authRSA}, true
	case "aECDSA", "ECDSA":
		return cipherAlias{all: authECDSA}, true
	case "AES":
		return cipherAlias{any: encAES128 | encAES256}, true
	case "AES128":
		return cipherAlias{all: encAES128}, true
	case "AES256":
		return cipherAlias{all: encAES256}, true
	case "AESGCM":
		return cipherAlias{all: encGCM}, true
	case "CHACHA20":
		return cipherAlias{all: encChaCha20}, true
	case "SHA", "SHA1":
		return cipherAlias{all: macSHA1}, true
	case "SHA256":
		return cipherAlias{all: macSHA256}, true
	case "SHA384":
		return cipherAlias{all: macSHA384}, true
	case "TLSv1.2":
		return cipherAlias{all: sinceTLS12}, true
	case "TLSv1", "TLSv1.0":
		return cipherAlias{all: kxECDHE, not: sinceTLS12}, true
	case "SSLv3":
		return cipherAlias{all: kxRSA, not: sinceTLS12}, true
	}
	if isEmptyAlias(name) {
		return cipherAlias{none: true}, true
	}
	return cipherAlias{}, false
}

// isEmptyAlias reports whether name is a valid alias that selects nothing, because its suites are in neither library or
// need features that weir lacks.
func isEmptyAlias(name string) bool {
	switch name {
	case "COMPLEMENTOFALL", "COMPLEMENTOFDEFAULT", "MEDIUM", "LOW", "EXP", "EXPORT", "EXPORT40", "EXPORT56",
		"eNULL", "NULL", "aNULL", "ADH", "AECDH", "kDHE", "kEDH", "DHE", "EDH", "DH", "kDHr", "kDHd", "kDH", "aDSS", "DSS", "aDH",
		"kECDHe", "kECDHr", "kECDH", "aECDH", "kPSK", "PSK", "aPSK", "kECDHEPSK", "kDHEPSK", "kRSAPSK", "kSRP", "SRP", "aSRP",
		"kGOST", "GOST", "aGOST", "aGOST01", "GOST89", "GOST89MAC", "GOST94", "AESCCM", "AESCCM8",
		"ARIA", "ARIA128", "ARIA256", "ARIAGCM", "CAMELLIA", "CAMELLIA128", "CAMELLIA256", "SEED", "IDEA", "RC2", "RC4",
		"3DES", "DES", "MD5", "SSLv2", "CBC":
		return true
	}
	return false
}
