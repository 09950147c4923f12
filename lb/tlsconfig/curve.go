package tlsconfig

import (
	"crypto/tls"
	"fmt"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// ParseCurves parses the colon-separated value of ssl_ecdh_curve and returns unsupported names in ignored. "auto" and
// "" leave the choice to crypto/tls, which prefers X25519MLKEM768. A list with no supported curve is an error.
func ParseCurves(value string) (list []tls.CurveID, ignored []string, err error) {
	if value == "" || value == "auto" {
		return nil, nil, nil
	}
	for name := range strings.SplitSeq(value, ":") {
		if id, ok := curveIDs[ascii.ToLower(name)]; ok {
			list = append(list, id)
		} else {
			ignored = append(ignored, name)
		}
	}
	if len(list) == 0 {
		return nil, nil, opensslError(fmt.Sprintf("SSL_CTX_set1_curves_list(%q)", value),
			fmt.Sprintf("SSL routines::passed invalid argument:group '%s' cannot be set", ignored[0]))
	}
	return list, ignored, nil
}

var curveIDs = map[string]tls.CurveID{
	"x25519":     tls.X25519,
	"prime256v1": tls.CurveP256, "secp256r1": tls.CurveP256, "p-256": tls.CurveP256,
	"secp384r1": tls.CurveP384, "p-384": tls.CurveP384,
	"secp521r1": tls.CurveP521, "p-521": tls.CurveP521,
	"x25519mlkem768":     tls.X25519MLKEM768,
	"secp256r1mlkem768":  tls.SecP256r1MLKEM768,
	"secp384r1mlkem1024": tls.SecP384r1MLKEM1024,
}

// CurveName returns OpenSSL's name of a key exchange group, as $ssl_curve shows it.
func CurveName(id tls.CurveID) string {
	if name, ok := curveNames[id]; ok {
		return name
	}
	return formatHexID(uint16(id))
}

// curveNames includes the groups that clients may offer but crypto/tls lacks.
var curveNames = map[tls.CurveID]string{
	0:                      "",
	tls.CurveP256:          "prime256v1",
	tls.CurveP384:          "secp384r1",
	tls.CurveP521:          "secp521r1",
	tls.X25519:             "X25519",
	tls.X25519MLKEM768:     "X25519MLKEM768",
	tls.SecP256r1MLKEM768:  "SecP256r1MLKEM768",
	tls.SecP384r1MLKEM1024: "SecP384r1MLKEM1024",
	21:                     "secp224r1",
	22:                     "secp256k1",
	26:                     "brainpoolP256r1",
	27:                     "brainpoolP384r1",
	28:                     "brainpoolP512r1",
	30:                     "X448",
	256:                    "ffdhe2048",
	257:                    "ffdhe3072",
	258:                    "ffdhe4096",
	259:                    "ffdhe6144",
	260:                    "ffdhe8192",
}
