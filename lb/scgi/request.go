// Package scgi encodes requests in the SCGI protocol. The body follows without framing, and package cgi parses the
// response.
package scgi

import (
	"bytes"
	"slices"
	"strconv"
)

// Request encodes the netstring of parameters: call Begin, AppendParam for each parameter, and End.
type Request struct{}

// Begin starts a request in buf, overwriting its contents. The protocol requires CONTENT_LENGTH to come first.
func (Request) Begin(buf []byte, bodyLength int64) []byte {
	return append(strconv.AppendInt(append(buf[:0], "CONTENT_LENGTH\x00"...), bodyLength, 10), 0)
}

// AppendParam appends one parameter.
func (Request) AppendParam(buf, name, value []byte) []byte {
	return appendString(appendString(buf, name), value)
}

// appendString appends s and its terminator. A NUL in s becomes a space, because it would start another parameter.
func appendString(buf, s []byte) []byte {
	for i := bytes.IndexByte(s, 0); i >= 0; i = bytes.IndexByte(s, 0) {
		buf = append(append(buf, s[:i]...), ' ')
		s = s[i+1:]
	}
	return append(append(buf, s...), 0)
}

// End completes the netstring. It never fails, because SCGI has no size limit.
func (Request) End(buf []byte) ([]byte, error) {
	var space [24]byte
	prefix := append(strconv.AppendInt(space[:0], int64(len(buf)), 10), ':')
	return append(slices.Insert(buf, 0, prefix...), ','), nil
}
