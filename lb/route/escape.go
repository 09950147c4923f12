package route

// AppendEscapedPath percent-encodes a decoded path as nginx does: ?, #, % and all bytes that are not allowed in a URL
// path.
func AppendEscapedPath(dst, path []byte) []byte {
	return appendEscaped(dst, path, " \"#%<>?\\^`{|}")
}

// AppendEscapedArgs percent-encodes a query component, including delimiters and "+".
func AppendEscapedArgs(dst, args []byte) []byte {
	return appendEscaped(dst, args, " \"#%&+;<>?\\^`{|}")
}

func appendEscaped(dst, src []byte, special string) []byte {
	const hex = "0123456789ABCDEF"
	for _, c := range src {
		if c <= ' ' || c >= 0x7f || containsByte(c, special) {
			dst = append(dst, '%', hex[c>>4], hex[c&15])
		} else {
			dst = append(dst, c)
		}
	}
	return dst
}

func containsByte(c byte, set string) bool {
	for i := 0; i < len(set); i++ {
		if set[i] == c {
			return true
		}
	}
	return false
}
