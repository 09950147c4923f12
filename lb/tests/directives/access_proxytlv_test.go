package directives

import (
	"encoding/binary"
	"testing"

	"github.com/weir-lb/weir/internal/testing/fixture"
	"github.com/weir-lb/weir/lb/lbtest"
)

// proxyHeader returns a PROXY protocol v2 header for 192.0.2.1:1000 with the given TLVs.
func proxyHeader(values ...[]byte) string {
	b := []byte("\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x00\xc0\x00\x02\x01\xc0\x00\x02\x02\x03\xe8\x00\x50")
	for _, v := range values {
		b = append(b, v...)
	}
	binary.BigEndian.PutUint16(b[14:], uint16(len(b)-16))
	return string(b)
}

func tlv(kind byte, value string) []byte {
	return append([]byte{kind, byte(len(value) >> 8), byte(len(value))}, value...)
}

func TestProxyProtocolTLVs(t *testing.T) {
	t.Parallel()
	b := lbtest.Start(t, `events {} http { server { listen 127.0.0.1:8080 proxy_protocol; location / {
		return 200 "$proxy_protocol_tlv_alpn $proxy_protocol_tlv_0x02 $proxy_protocol_tlv_unique_id [$proxy_protocol_tlv_netns] $proxy_protocol_tlv_0xe0 $proxy_protocol_tlv_ssl_verify $proxy_protocol_tlv_ssl_version $proxy_protocol_tlv_ssl_cn $proxy_protocol_tlv_ssl_0x23 [$proxy_protocol_tlv_ssl_key_alg]"; }
		location /odd { return 200 "[$proxy_protocol_tlv_odd]"; } } }`)
	tls := "\x07\x00\x00\x00\x02" + string(tlv(0x21, "TLSv1.3")) + string(tlv(0x22, "example")) + string(tlv(0x23, "AES"))
	for _, c := range []struct {
		values     [][]byte
		path, want string
	}{
		{[][]byte{tlv(1, "h2"), tlv(2, "a.example"), tlv(5, "id7"), tlv(0xe0, "own"), tlv(0x20, tls)}, "/", "h2 a.example id7 [] own 2 TLSv1.3 example AES []"},
		{nil, "/", "   []      []"},
		{[][]byte{tlv(0x20, "\x07\x00")}, "/", "   []      []"},
		{[][]byte{tlv(0x20, tls+"\x25\x00\x09cut")}, "/", "   []  2 TLSv1.3 example AES []"},
		{nil, "/odd", "[]"},
	} {
		client := b.Dial(fixture.Addr)
		client.Send(proxyHeader(c.values...) + "GET " + c.path + " HTTP/1.1\r\nHost: a\r\n\r\n")
		if got := client.ReadResponse().Body; got != c.want {
			t.Errorf("%q: got %q, want %q", c.values, got, c.want)
		}
	}
	b.Errors.Await(t, `unknown PROXY protocol TLV "odd"`)
}
