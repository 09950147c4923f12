package request

import (
	"encoding/binary"
	"strconv"
	"strings"

	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/variable"
)

// PROXY protocol TLV types and SSL sub-TLV types, by variable name.
var (
	tlvNames    = map[string]byte{"alpn": 0x01, "authority": 0x02, "unique_id": 0x05, "ssl": tlvSSL, "netns": 0x30}
	tlvSSLNames = map[string]byte{"version": 0x21, "cn": 0x22, "cipher": 0x23, "sig_alg": 0x24, "key_alg": 0x25}
)

const tlvSSL = 0x20

// addTLVVars registers the `$proxy_protocol_tlv_…` variables, which end in a name or in a type number such as 0x01.
func addTLVVars(t *variable.Table) {
	addPrefixVars(t, "proxy_protocol_tlv_", func(name string) varGetter {
		if name == "ssl_verify" {
			return func(r *Request) ([]byte, bool) {
				if ssl := proxyProtocolInfo(r).TLVs[tlvSSL]; len(ssl) >= 5 {
					return r.formatInt(int64(binary.BigEndian.Uint32(ssl[1:])))
				}
				return nil, false
			}
		}
		if rest, ok := strings.CutPrefix(name, "ssl_"); ok {
			if kind, ok := tlvType(tlvSSLNames, rest); ok {
				return func(r *Request) ([]byte, bool) { return sslSubTLV(proxyProtocolInfo(r).TLVs[tlvSSL], kind) }
			}
		} else if kind, ok := tlvType(tlvNames, name); ok {
			return func(r *Request) ([]byte, bool) {
				value, ok := proxyProtocolInfo(r).TLVs[kind]
				return value, ok
			}
		}
		return func(r *Request) ([]byte, bool) {
			r.LogError(errorlog.Error, `unknown PROXY protocol TLV "`+name+`"`)
			return nil, false
		}
	})
}

func tlvType(names map[string]byte, name string) (byte, bool) {
	if number, ok := strings.CutPrefix(name, "0x"); ok {
		kind, err := strconv.ParseUint(number, 16, 8)
		return byte(kind), err == nil
	}
	kind, ok := names[name]
	return kind, ok
}

// sslSubTLV returns a sub-TLV of the SSL TLV. Sub-TLVs follow one byte of flags and four bytes of verification result.
func sslSubTLV(ssl []byte, kind byte) ([]byte, bool) {
	for rest := ssl[min(5, len(ssl)):]; len(rest) >= 3; {
		n := 3 + int(binary.BigEndian.Uint16(rest[1:]))
		if n > len(rest) {
			break
		}
		if rest[0] == kind {
			return rest[3:n:n], true
		}
		rest = rest[n:]
	}
	return nil, false
}
