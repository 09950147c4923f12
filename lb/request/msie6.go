package request

import "bytes"

// IsMSIE6 reports whether a User-Agent is Internet Explorer 4 to 6 without the SV1 service pack, for keepalive_disable
// and gzip_disable.
func IsMSIE6(agent []byte) bool {
	i := bytes.Index(agent, []byte("MSIE "))
	if i < 0 || i+7 >= len(agent) || agent[i+6] != '.' || bytes.Contains(agent, []byte("Opera")) {
		return false
	}
	switch agent[i+5] {
	case '4', '5':
		return true
	case '6':
		return !bytes.Contains(agent[i+8:], []byte("SV1"))
	}
	return false
}
