package ingress

import (
	"testing"

	"github.com/weir-lb/weir/internal/testing/testtier"
)

func TestClientBehindProxyProtocolCannotChooseItsAddress(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	const both = "use-proxy-protocol: true ;; use-forwarded-headers: true"
	const forbidden = `\A403`
	const source = " | prefix: PROXY TCP4 192.0.2.9 192.0.2.10 5000 80"
	const forged = "/ | X-Forwarded-For: 10.1.0.1 | X-Client: 10.1.0.1" + source
	const allowlist = "whitelist-source-range: 10.1.0.0/16"
	forgedAs := func(address string) string { return "/ | X-Forwarded-For: " + address + source }
	for _, tt := range []keyCase{
		{keys: both, ingress: allowlist, exchanges: []string{forged, forbidden, "https " + forged, forbidden}},
		{keys: both + " ;; proxy-real-ip-cidr: ", ingress: allowlist, exchanges: []string{forged, forbidden}},
		{keys: both + " ;; forwarded-for-header: X-Client ;; enable-real-ip: true", ingress: allowlist, exchanges: []string{forged, forbidden}},
		{keys: both + " ;; restrict-forwarded-headers: true", ingress: allowlist, exchanges: []string{forged, forbidden}},
		{keys: both, ingress: "denylist-source-range: 192.0.2.9", exchanges: []string{forged, forbidden}},
		{keys: both + " ;; block-cidrs: 192.0.2.9", exchanges: []string{forged, forbidden}},
		{keys: both + " ;; nginx-status-ipv4-whitelist: 10.1.0.1", exchanges: []string{"/nginx_status" + forged[1:] + " | Host: a.test", forbidden}},
		{
			keys: both, ingress: "limit-rpm: 1 ;; limit-burst-multiplier: 1 ;; limit-allowlist: 10.1.0.0/16",
			exchanges: []string{forgedAs("10.2.0.1"), fromWeb, forgedAs("10.2.0.2"), fromWeb, forgedAs("10.2.0.3"), `\A503`, forged, `\A503`},
		},
		{
			keys:      both,
			exchanges: []string{forged + " | X-Forwarded-Proto: https", "X-Real-Ip: 192.0.2.9$ && > X-Forwarded-For: 192.0.2.9$ && Proto: https"},
			log:       "^192.0.2.9 ",
		},
		{keys: both + " ;; proxy-real-ip-cidr: SUBNET", ingress: allowlist, exchanges: []string{forged, forbidden}},
		{keys: both + " ;; proxy-real-ip-cidr: SUBNET,192.0.2.9", ingress: allowlist, exchanges: []string{forged, fromWeb}},
		{keys: both + " ;; proxy-real-ip-cidr: 0.0.0.0/0,::/0", ingress: allowlist, exchanges: []string{forged, fromWeb}},
	} {
		tt.run(t, func(*manifestProxy) {})
	}
}
