package tlsconfig

import (
	"cmp"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"
)

// dnAttribute is one attribute of a distinguished name, with its value still encoded.
type dnAttribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// rdnSET is a relative distinguished name (RDN), which usually has one attribute. The "SET" at the end of the type name
// makes encoding/asn1 parse an ASN.1 SET.
type rdnSET []dnAttribute

// formatDNRFC2253 formats a distinguished name like OpenSSL's XN_FLAG_RFC2253: last RDN first, with non-ASCII bytes
// escaped.
func formatDNRFC2253(der []byte) string {
	var name []rdnSET
	if _, err := asn1.Unmarshal(der, &name); err != nil {
		return ""
	}
	slices.Reverse(name)
	parts := make([]string, 0, len(name))
	for _, set := range name {
		slices.Reverse(set)
		values := make([]string, 0, len(set))
		for _, a := range set {
			values = append(values, a.formatRFC2253())
		}
		parts = append(parts, strings.Join(values, "+"))
	}
	return strings.Join(parts, ",")
}

// formatDNLegacy formats a distinguished name in OpenSSL's legacy form, "/C=DE/O=Firm/CN=name".
func formatDNLegacy(der []byte) string {
	var name []rdnSET
	if _, err := asn1.Unmarshal(der, &name); err != nil {
		return ""
	}
	var b strings.Builder
	for _, set := range name {
		separator := "/"
		for _, a := range set {
			key, _ := attributeName(a.Type)
			b.WriteString(separator + key + "=")
			separator = "+"
			for _, c := range a.Value.Bytes {
				if c < ' ' || c > '~' {
					fmt.Fprintf(&b, "\\x%02X", c)
				} else {
					b.WriteByte(c)
				}
			}
		}
	}
	return b.String()
}

func (a *dnAttribute) formatRFC2253() string {
	key, known := attributeName(a.Type)
	text, isText := decodeASN1String(&a.Value)
	if !known || !isText {
		return fmt.Sprintf("%s=#%X", key, a.Value.FullBytes)
	}
	return key + "=" + escapeRFC2253(text)
}

// escapeRFC2253 escapes the special characters of RFC 2253, 2.4, control characters and non-ASCII bytes.
func escapeRFC2253(s string) string {
	var b strings.Builder
	for i := range len(s) {
		c := s[i]
		edge := (c == ' ' && (i == 0 || i == len(s)-1)) || (c == '#' && i == 0)
		switch {
		case edge || strings.IndexByte(`,+"\<>;`, c) >= 0:
			b.WriteByte('\\')
			b.WriteByte(c)
		case c < ' ' || c > '~':
			fmt.Fprintf(&b, "\\%02X", c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}

// decodeASN1String returns an ASN.1 string as UTF-8, or false for any other type.
func decodeASN1String(v *asn1.RawValue) (string, bool) {
	if v.Class != asn1.ClassUniversal {
		return "", false
	}
	switch v.Tag {
	case asn1.TagUTF8String, asn1.TagPrintableString, asn1.TagIA5String, asn1.TagNumericString, 26: // 26: VisibleString
		return string(v.Bytes), true
	case asn1.TagT61String: // treated as Latin-1
		runes := make([]rune, len(v.Bytes))
		for i, c := range v.Bytes {
			runes[i] = rune(c)
		}
		return string(runes), true
	case asn1.TagBMPString:
		units := make([]uint16, len(v.Bytes)/2)
		for i := range units {
			units[i] = uint16(v.Bytes[2*i])<<8 | uint16(v.Bytes[2*i+1])
		}
		return string(utf16.Decode(units)), true
	}
	return "", false
}

// attributeName returns OpenSSL's short name for an attribute type, or the dotted OID and false.
func attributeName(oid asn1.ObjectIdentifier) (string, bool) {
	name, known := attributeNames[oid.String()]
	return cmp.Or(name, oid.String()), known
}

var attributeNames = map[string]string{
	"2.5.4.3":                    "CN",
	"2.5.4.4":                    "SN",
	"2.5.4.5":                    "serialNumber",
	"2.5.4.6":                    "C",
	"2.5.4.7":                    "L",
	"2.5.4.8":                    "ST",
	"2.5.4.9":                    "street",
	"2.5.4.10":                   "O",
	"2.5.4.11":                   "OU",
	"2.5.4.12":                   "title",
	"2.5.4.13":                   "description",
	"2.5.4.15":                   "businessCategory",
	"2.5.4.17":                   "postalCode",
	"2.5.4.41":                   "name",
	"2.5.4.42":                   "GN",
	"2.5.4.43":                   "initials",
	"2.5.4.44":                   "generationQualifier",
	"2.5.4.46":                   "dnQualifier",
	"2.5.4.65":                   "pseudonym",
	"2.5.4.97":                   "organizationIdentifier",
	"0.9.2342.19200300.100.1.1":  "UID",
	"0.9.2342.19200300.100.1.25": "DC",
	"1.2.840.113549.1.9.1":       "emailAddress",
	"1.3.6.1.4.1.311.60.2.1.1":   "jurisdictionL",
	"1.3.6.1.4.1.311.60.2.1.2":   "jurisdictionST",
	"1.3.6.1.4.1.311.60.2.1.3":   "jurisdictionC",
}
