package filter

import (
	"bytes"

	"github.com/weir-lb/weir/lb/request"
)

// contentType returns the Content-Type that the response will be sent with.
func contentType(p *request.Response) []byte {
	if p.Header.WillForward(request.HeaderContentType) {
		value, _ := p.Header.Get(request.HeaderContentType)
		return value
	}
	return p.ContentType
}

func setContentType(p *request.Response, value []byte) {
	if p.Header != nil {
		p.Header.SkipForwarding(request.HeaderContentType)
	}
	p.ContentType = value
}

// cutCharset splits a Content-Type at its charset parameter. mediaType keeps any earlier parameters and is the value
// that filters compare.
func cutCharset(value []byte) (mediaType, charset []byte) {
	for at := 0; ; {
		i := bytes.IndexByte(value[at:], ';')
		if i < 0 {
			return value, nil
		}
		mediaType = value[:at+i]
		at = at + i + 1
		const name = "charset="
		parameter := bytes.TrimLeft(value[at:], " ")
		if len(parameter) < len(name) || !request.EqualFold(parameter[:len(name)], []byte(name)) {
			continue
		}
		charset = bytes.TrimPrefix(parameter[len(name):], []byte(`"`))
		return mediaType, bytes.TrimSuffix(charset, []byte(`"`))
	}
}

// isCompressed reports whether the body is compressed, so that text filters cannot process it.
func isCompressed(p *request.Response) bool {
	coding, _ := responseHeader(p, request.HeaderContentEncoding)
	return len(coding) > 0 && !request.EqualFold(coding, "identity")
}

// hasContentEncoding reports whether the response has any Content-Encoding. As in nginx, even "identity" turns
// compression and charset conversion off.
func hasContentEncoding(p *request.Response) bool {
	coding, _ := responseHeader(p, request.HeaderContentEncoding)
	return len(coding) > 0
}
