package filter

import (
	"bytes"

	"github.com/weir-lb/weir/lb/request"
)

// contentType returns the Content-Type that a reply will have.
func contentType(p *request.Reply) []byte {
	if p.Head.Kept(request.FieldContentType) {
		value, _ := p.Head.Get(request.FieldContentType)
		return value
	}
	return p.ContentType
}

// setContentType replaces it.
func setContentType(p *request.Reply, value []byte) {
	if p.Head != nil {
		p.Head.SkipAll(request.FieldContentType)
	}
	p.ContentType = value
}

// cutCharset takes the charset, and what follows it, off a Content-Type. What is left is the type as filters compare it:
// with any other parameter.
func cutCharset(value []byte) (kind, charset []byte) {
	for at := 0; ; {
		i := bytes.IndexByte(value[at:], ';')
		if i < 0 {
			return value, nil
		}
		kind, at = value[:at+i], at+i+1
		const name = "charset="
		parameter := bytes.TrimLeft(value[at:], " ")
		if len(parameter) < len(name) || !request.EqualFold(parameter[:len(name)], []byte(name)) {
			continue
		}
		charset = bytes.TrimPrefix(parameter[len(name):], []byte(`"`))
		return kind, bytes.TrimSuffix(charset, []byte(`"`))
	}
}

// isEncoded tells whether the body is compressed, so that its text cannot be seen.
func isEncoded(p *request.Reply) bool {
	coding, _ := sent(p, request.FieldContentEncoding)
	return len(coding) > 0 && !request.EqualFold(coding, []byte("identity"))
}

// declaresCoding reports whether the response has any Content-Encoding. As in nginx, even "identity"
// turns compression and charset conversion off.
func declaresCoding(p *request.Reply) bool {
	coding, _ := sent(p, request.FieldContentEncoding)
	return len(coding) > 0
}
