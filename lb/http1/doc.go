// Package http1 is the HTTP/1 codec. It converts headers and bodies between bytes and the types of package request. It
// uses no goroutines, sockets or clock, and does not allocate for well-formed messages.
//
// An incomplete header is parsed again from the start when more data arrives, so the result never depends on how the
// input was split. Input is either taken literally or rejected, never repaired, so that two parsers cannot interpret a
// message differently (request smuggling):
//
//   - request line and status line: read_line.go, read_response.go (RFC 9112, 3, 4)
//   - header fields: read_field.go (RFC 9112, 5)
//   - message length: only in framing.go (RFC 9112, 6)
//   - chunked encoding and trailers: body_read.go, trailer.go (RFC 9112, 7)
//   - Connection options: connection.go (RFC 9110, 7.6.1)
//   - host and path of the request target: host.go, target.go (RFC 3986)
//   - serialization: write_header.go, body_write.go
//
// Where a standard allows a choice, the parser is strict. Otherwise it uses nginx's messages and status codes.
package http1
