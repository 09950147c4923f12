package tlsconfig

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
	requiresTLS12 // not usable before TLS 1.2
)

// cipherSuite is a suite for TLS 1.2 and earlier that both stock OpenSSL and crypto/tls support. RC4 and 3DES are
// omitted: OpenSSL 3 dropped them, so no nginx configuration can select them.
type cipherSuite struct {
	id      uint16
	name    string // OpenSSL's name
	attrs   suiteAttr
	keyBits int
}

const (
	ecdheECDSA = kxECDHE | authECDSA
	ecdheRSA   = kxECDHE | authRSA
	plainRSA   = kxRSA | authRSA
	gcm        = encGCM | macAEAD | requiresTLS12
	chacha     = encChaCha20 | macAEAD | requiresTLS12
	cbcSHA     = encCBC | macSHA1
	cbcSHA256  = encCBC | macSHA256 | requiresTLS12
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

// cipherAlias is an OpenSSL cipher alias such as AESGCM. It matches the suites that have every attribute in allOf, at
// least one in anyOf (if nonzero) and none in noneOf.
type cipherAlias struct {
	allOf, anyOf, noneOf suiteAttr
	matchesNothing       bool // valid alias that matches no supported suite
}

func (w cipherAlias) matches(s *cipherSuite) bool {
	return !w.matchesNothing && s.attrs&w.allOf == w.allOf && (w.anyOf == 0 || s.attrs&w.anyOf != 0) && s.attrs&w.noneOf == 0
}

// cipherAliases holds the OpenSSL cipher aliases that select supported suites.
var cipherAliases = map[string]cipherAlias{
	"ALL": {}, "HIGH": {}, "FIPS": {},
	"kEECDH": {allOf: kxECDHE}, "kECDHE": {allOf: kxECDHE}, "ECDH": {allOf: kxECDHE},
	"EECDH": {anyOf: kxECDHE}, "ECDHE": {anyOf: kxECDHE},
	"kRSA": {allOf: kxRSA}, "RSA": {allOf: kxRSA},
	"aRSA":   {allOf: authRSA},
	"aECDSA": {allOf: authECDSA}, "ECDSA": {allOf: authECDSA},
	"AES":      {anyOf: encAES128 | encAES256},
	"AES128":   {allOf: encAES128},
	"AES256":   {allOf: encAES256},
	"AESGCM":   {allOf: encGCM},
	"CHACHA20": {allOf: encChaCha20},
	"SHA":      {allOf: macSHA1}, "SHA1": {allOf: macSHA1},
	"SHA256":  {allOf: macSHA256},
	"SHA384":  {allOf: macSHA384},
	"TLSv1.2": {allOf: requiresTLS12},
	"TLSv1":   {allOf: kxECDHE, noneOf: requiresTLS12}, "TLSv1.0": {allOf: kxECDHE, noneOf: requiresTLS12},
	"SSLv3": {allOf: kxRSA, noneOf: requiresTLS12},
}

// aliasSelectsNothing reports whether name is a valid alias that selects nothing, because its suites are in neither library or
// need features that weir lacks.
func aliasSelectsNothing(name string) bool {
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
