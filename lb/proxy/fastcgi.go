package proxy

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
	"github.com/weir-lb/weir/lb/cgi"
	"github.com/weir-lb/weir/lb/fastcgi"
	"github.com/weir-lb/weir/lb/request"
)

// fastCGIProtocol implements upstreamProtocol for FastCGI.
type fastCGIProtocol struct {
	nonMultiplexedConnector
	config.CGISettings
	encoder cgiParamEncoder
}

// fastCGIResponse is the state of reading a FastCGI response.
type fastCGIResponse struct {
	recordDecoder      fastcgi.Decoder
	partialStderr      []byte // the part of the current STDERR record that has arrived
	bodyRemaining      int64  // body bytes still expected, or -1 if unknown
	skipRestOfResponse bool   // treat the response as complete without reading the remaining FastCGI records

	noBody bool // as the application sent it; the cache may turn the response into a 304 and still read the body
}

func (p *fastCGIProtocol) writeHeader(x *upstreamFetch, _ int) *attemptFailure {
	return x.writeParams(p.encoder)
}

func (*fastCGIProtocol) send(x *upstreamFetch) *attemptFailure {
	x.fastCGIResponse = fastCGIResponse{}
	// FramingNone disables splice(2), which cannot decode FastCGI records.
	x.bodyDecoder.Reset(request.FramingNone, 0, nil, nil)
	x.conn.OccupiesBackendProcess = true
	if x.body.fitsInSingleWrite() {
		x.requestBuf = fastcgi.AppendStdin(x.requestBuf, x.body.inMemory(), true)
		return x.sendWholeRequest()
	}
	return x.sendWithUpload(&fastCGIBodyWriter{http1BodyWriter{Conn: x.conn}})
}

// readHeader collects the header in x.cgiScratch, because it may span records.
func (p *fastCGIProtocol) readHeader(x *upstreamFetch) *attemptFailure {
	x.cgiScratch = x.cgiScratch[:0]
	for {
		data, err := x.peekStdout(p.CatchStderr)
		if err != nil {
			return x.invalidResponse(err)
		}
		if len(data) == 0 {
			if x.fastCGIResponse.recordDecoder.StdoutClosed() {
				return x.invalidResponse(errStdoutClosed())
			}
			if err := x.conn.Fill(); err != nil {
				return x.failureFromWaitError(err)
			}
			continue
		}
		before := len(x.cgiScratch)
		header := data
		if before > 0 {
			x.cgiScratch = append(x.cgiScratch, data...)
			header = x.cgiScratch
		}
		n, err := cgi.ParseResponse(&x.r.UpstreamHeader, &x.statusLine, header, &x.fetcher.responseHeaderLimits)
		switch {
		case err != nil:
			return x.invalidResponse(err)
		case n > 0 && x.statusLine.Status < 200:
			x.statusLine.Status = 0
			return x.invalidResponse(&request.Error{Reason: "upstream sent a 1xx status, which FastCGI does not support"})
		case n > 0:
			x.r.UpstreamHeader.Buf = x.r.Arena().Copy(header[:n])
			x.consumeRecordData(n - before)
			return nil
		case before == 0:
			x.cgiScratch = append(x.cgiScratch, data...)
		}
		x.consumeRecordData(len(data))
	}
}

func errStdoutClosed() *request.Error {
	return &request.Error{Source: request.Upstream, Reason: "upstream prematurely closed FastCGI stdout"}
}

// peekStdout returns the FastCGI application's next buffered STDOUT data without consuming it. It logs any STDERR
// records that come first, and fails if one contains a string in catch (fastcgi_catch_stderr).
func (x *upstreamFetch) peekStdout(catch []string) ([]byte, *request.Error) {
	s := &x.fastCGIResponse
	for {
		stream, skipped, data, err := s.recordDecoder.Next(x.conn.Buffered())
		x.conn.Consume(skipped)
		x.currentAttempt().BytesReceived += int64(skipped)
		if err != nil {
			return nil, &request.Error{Source: request.Upstream, Reason: err.Error()}
		}
		if stream == fastcgi.Stdout || len(data) == 0 {
			return data, nil
		}
		s.partialStderr = append(s.partialStderr, data...)
		if !x.consumeRecordData(len(data)) {
			continue
		}
		text := s.partialStderr
		s.partialStderr = nil
		x.logUpstream(errorlog.Error, `FastCGI sent in stderr: "`+string(bytes.TrimRight(text, "\r\n. "))+`"`)
		if slices.ContainsFunc(catch, func(c string) bool { return bytes.Contains(text, []byte(c)) }) {
			return nil, &request.Error{Source: request.Upstream, Reason: `upstream sent an error that matches "fastcgi_catch_stderr"`}
		}
	}
}

// consumeRecordData consumes n bytes of a record's content and reports whether that completes the record.
func (x *upstreamFetch) consumeRecordData(n int) bool {
	x.conn.Consume(n)
	x.currentAttempt().BytesReceived += int64(n)
	return x.fastCGIResponse.recordDecoder.Advance(n)
}

func (p *fastCGIProtocol) initFraming(x *upstreamFetch) *attemptFailure {
	_, f := x.initCGIResponse()
	x.fastCGIResponse.bodyRemaining = x.r.Response.Length
	x.fastCGIResponse.noBody = x.r.Response.NoBody
	if x.fastCGIResponse.noBody {
		x.fastCGIResponse.bodyRemaining = 0
	}
	x.connReusable = p.KeepConn
	return f
}

func (*fastCGIProtocol) nextChunk(x *upstreamFetch) ([]byte, error) {
	s := &x.fastCGIResponse
	if s.skipRestOfResponse {
		return nil, nil
	}
	data, err := x.peekStdout(nil)
	switch {
	case err != nil:
		return nil, err
	case s.bodyRemaining > 0 && s.recordDecoder.StdoutClosed():
		return nil, errStdoutClosed()
	case s.noBody && !s.recordDecoder.Done(): // the response has no body, so do not wait for the application's remaining output, as in nginx
		s.skipRestOfResponse = true
		x.connReusable = false
		return nil, nil
	case s.bodyRemaining >= 0 && int64(len(data)) > s.bodyRemaining:
		x.warnBodyExceedsLength()
		data = data[:s.bodyRemaining]
		s.skipRestOfResponse = true
		x.connReusable = false
	}
	if s.bodyRemaining > 0 {
		s.bodyRemaining -= int64(len(data))
	}
	x.consumeRecordData(len(data))
	x.currentAttempt().BodyBytesReceived += int64(len(data))
	return data, nil
}

// fillReadBuffer waits for more records. An application that closes the connection without END_REQUEST has crashed, unless the
// body is known to be complete.
func (*fastCGIProtocol) fillReadBuffer(x *upstreamFetch) error {
	s := &x.fastCGIResponse
	if x.readBytesPerSecond == 0 && (x.currentAttempt().BodyBytesReceived > 32<<10 || s.bodyRemaining > 32<<10) {
		x.conn.UseLargeReads(x.Target.IdleConns)
	}
	err := x.conn.Fill()
	if errors.Is(err, io.EOF) && (s.bodyRemaining == 0 || s.recordDecoder.StdoutClosed()) {
		s.skipRestOfResponse = true
		x.connReusable = false
		return nil
	}
	return err
}

func (p *fastCGIProtocol) responseComplete(x *upstreamFetch) bool {
	s := &x.fastCGIResponse
	return s.skipRestOfResponse || s.recordDecoder.Done() || (!p.KeepConn && s.recordDecoder.StdoutClosed())
}

func (p *fastCGIProtocol) release(x *upstreamFetch, clean bool) {
	if !clean && x.fastCGIResponse.recordDecoder.Done() {
		x.conn.ResetOnClose()
	}
	p.nonMultiplexedConnector.release(x, clean)
}

func (*fastCGIProtocol) bodyBytesRemaining(x *upstreamFetch) int64 {
	if x.fastCGIResponse.bodyRemaining > 0 {
		return x.fastCGIResponse.bodyRemaining
	}
	return -1
}

// fastCGIBodyWriter writes a request body as STDIN records.
type fastCGIBodyWriter struct{ http1BodyWriter }

func (b *fastCGIBodyWriter) send(p []byte, last bool) error {
	b.frameBuf = fastcgi.AppendStdin(b.frameBuf[:0], p, last)
	_, err := b.Write(b.frameBuf)
	return err
}

func (b *fastCGIBodyWriter) finish(*request.Header) error { return b.send(nil, true) }
