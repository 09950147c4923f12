package fastcgi

import (
	"fmt"
	"strings"
	"testing"
)

func TestRequest(t *testing.T) {
	q := RequestEncoder{KeepConn: true}
	long := strings.Repeat("v", 128)
	got, err := q.End(q.AppendParam(q.Begin([]byte("old"), 0), []byte("A"), []byte(long)))
	want := "\x01\x01\x00\x01\x00\x08\x00\x00" + "\x00\x01\x01\x00\x00\x00\x00\x00" +
		"\x01\x04\x00\x01\x00\x86\x02\x00" + "\x01\x80\x00\x00\x80A" + long + "\x00\x00" + "\x01\x04\x00\x01\x00\x00\x00\x00" +
		"\x01\x05\x00\x01\x00\x02\x06\x00" + "hi\x00\x00\x00\x00\x00\x00" + "\x01\x05\x00\x01\x00\x00\x00\x00"
	got = AppendStdin(got, []byte("hi"), true)
	if err != nil || string(got) != want {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
	if got, _ := q.End(q.Begin(nil, 0)); len(got) != 24 {
		t.Errorf("no parameters: got %q, want one empty PARAMS record", got)
	}
	if got := AppendStdin(nil, make([]byte, 32<<10+8), false); len(got) != 32<<10+8+2*8 {
		t.Errorf("got %d bytes, want two STDIN records", len(got))
	}
	for size, fits := range map[int]bool{65535: true, 65536: false} {
		if _, err := q.End(q.AppendParam(q.Begin(nil, 0), []byte("A"), make([]byte, size-6))); (err == nil) != fits {
			t.Errorf("%d bytes of parameters: %v", size, err)
		}
	}
}

// decode feeds input to a Decoder, step bytes at a time, and describes the result.
func decode(input []byte, step int) string {
	var d Decoder
	var streams [8]string
	pos := 0
	for end := 0; ; {
		stream, skipped, data, err := d.Next(input[pos:end])
		pos += skipped + len(data)
		streams[stream] += string(data)
		d.Advance(len(data))
		if len(data) > 0 {
			continue
		}
		if err != nil || end == len(input) {
			return fmt.Sprintf("%q %q closed=%v done=%v unread=%d %v", streams[Stdout], streams[Stderr], d.StdoutClosed(), d.Done(), len(input)-pos, err)
		}
		end = min(end+step, len(input))
	}
}

func decoderCases() map[string]string {
	const out, errs = "\x01\x06\x00\x01\x00\x02\x01\x00abP", "\x01\x07\x00\x01\x00\x01\x00\x00e"
	const closed, end = "\x01\x06\x00\x01\x00\x00\x00\x00", "\x01\x03\x00\x01\x00\x08\x00\x0012345678"
	return map[string]string{
		out + errs + out + closed + errs + end: `"abab" "ee" closed=true done=true unread=0 <nil>`,
		out + end + out:                        `"ab" "" closed=true done=true unread=11 <nil>`,
		out + end[:15]:                         `"ab" "" closed=true done=false unread=0 <nil>`,
		out + out[:9]:                          `"aba" "" closed=false done=false unread=0 <nil>`,
		closed + out:                           `"" "" closed=true done=false unread=11 upstream sent 2 bytes after the end of FastCGI stdout`,
		"HTTP/1.1":                             `"" "" closed=false done=false unread=8 upstream sent unsupported FastCGI protocol version: 72`,
		"\x01\x05\x00\x01\x00\x00\x00\x00":     `"" "" closed=false done=false unread=8 upstream sent invalid FastCGI record type: 5`,
		"\x01\x06\x01\x01\x00\x00\x00\x00":     `"" "" closed=false done=false unread=8 upstream sent unexpected FastCGI request id: 257`,
	}
}

func TestDecoder(t *testing.T) {
	for input, want := range decoderCases() {
		if got := decode([]byte(input), len(input)); got != want {
			t.Errorf("%q:\ngot  %s\nwant %s", input, got, want)
		}
	}
}

// FuzzDecoder checks that the result does not depend on how the input is split into reads.
func FuzzDecoder(f *testing.F) {
	for input := range decoderCases() {
		f.Add([]byte(input), uint8(0))
	}
	f.Fuzz(func(t *testing.T, input []byte, step uint8) {
		if whole, split := decode(input, len(input)), decode(input, int(step)+1); whole != split {
			t.Errorf("in one read: %s\nin reads of %d bytes: %s", whole, int(step)+1, split)
		}
	})
}
