package http2

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

func TestFrameReader(t *testing.T) {
	t.Parallel()
	var wire []byte
	wire = AppendSettings(wire, Setting{SettingInitialWindowSize, 1 << 20}, Setting{SettingMaxFrameSize, 20000})
	wire = AppendPing(wire, [8]byte{1, 2, 3}, true)
	wire = AppendWindowUpdate(wire, 5, 77)
	wire = append(AppendFrameHeader(wire, FrameHeader{Length: 300, Type: FrameData, Flags: FlagEndStream, Stream: 7}), bytes.Repeat([]byte("x"), 300)...)
	wire = AppendRSTStream(wire, 9, Cancel)
	wire = AppendGoAway(wire, 11, EnhanceYourCalm)
	want := "4:0:0:12 6:1:0:8 8:0:5:4 0:1:7:300 3:0:9:4 7:0:0:8 "
	for size := 1; size <= len(wire); size = size*3/2 + 1 {
		var r FrameReader
		got := ""
		for rest := wire; len(rest) > 0; {
			p := rest[:min(size, len(rest))]
			rest = rest[len(p):]
			for len(p) > 0 {
				h, payload, after, ok, err := r.Next(p)
				if err != nil {
					t.Fatal(err)
				}
				p = after
				if !ok {
					break
				}
				got += fmt.Sprintf("%d:%d:%d:%d ", h.Type, h.Flags, h.Stream, len(payload))
			}
		}
		if got != want || r.HasPartial() {
			t.Errorf("in chunks of %d: %s, want %s", size, got, want)
		}
	}
	var r FrameReader
	if _, _, _, _, err := r.Next([]byte{0, 0x40, 1, 0, 0, 0, 0, 0, 1}); codeOf(err) != FrameSizeError {
		t.Errorf("a frame too large: %v", err)
	}
}

// codeOf returns the error code of err, or NoError.
func codeOf(err error) ErrorCode {
	if e, ok := errors.AsType[*ConnError](err); ok {
		return e.Code
	}
	if e, ok := errors.AsType[*StreamError](err); ok {
		return e.Code
	}
	return NoError
}

func TestPadding(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		kind    FrameType
		flags   uint8
		payload string
		want    string
		code    ErrorCode
	}{
		{FrameData, 0, "abc", "abc", NoError},
		{FrameData, FlagPadded, "\x02abc..", "abc", NoError},
		{FrameData, FlagPadded, "\x03...", "", NoError},
		{FrameData, FlagPadded, "\x03..", "", ProtocolError},
		{FrameData, FlagPadded, "", "", ProtocolError},
		{FrameHeaders, 0, "abc", "abc", NoError},
		{FrameHeaders, FlagPadded, "\x02abc..", "abc", NoError},
		{FrameHeaders, FlagPadded, "\x04abc", "", ProtocolError},
		{FrameHeaders, FlagPadded, "", "", FrameSizeError},
		{FrameHeaders, FlagPriority, "\x00\x00\x00\x03\x10abc", "abc", NoError},
		{FrameHeaders, FlagPriority, "\x00\x00\x00\x03", "", FrameSizeError},
		{FrameHeaders, FlagPriority | FlagPadded, "\x01\x00\x00\x00\x03\x10abc.", "abc", NoError},
	} {
		h := FrameHeader{Length: len(c.payload), Type: c.kind, Flags: c.flags, Stream: 1}
		var got []byte
		var err error
		if c.kind == FrameData {
			got, err = parseDataFrame(&h, []byte(c.payload))
		} else {
			got, _, err = parseHeadersFrame(&h, []byte(c.payload))
		}
		if string(got) != c.want || codeOf(err) != c.code {
			t.Errorf("%d %#x %q: %q, %v", c.kind, c.flags, c.payload, got, err)
		}
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		id    SettingID
		value uint32
		code  ErrorCode
	}{
		{SettingHeaderTableSize, 1 << 31, NoError},
		{SettingEnablePush, 0, NoError},
		{SettingEnablePush, 2, ProtocolError},
		{SettingInitialWindowSize, 1<<31 - 1, NoError},
		{SettingInitialWindowSize, 1 << 31, FlowControlError},
		{SettingMaxFrameSize, 16383, ProtocolError},
		{SettingMaxFrameSize, 1 << 24, ProtocolError},
		{SettingMaxFrameSize, 1<<24 - 1, NoError},
		{SettingEnableConnectProtocol, 2, ProtocolError},
		{SettingNoRFC7540Priorities, 2, ProtocolError},
		{0xff, 2, NoError},
	} {
		s := DefaultSettings()
		if err := s.Apply(AppendSettings(nil, Setting{c.id, c.value})[FrameHeaderSize:]); codeOf(err) != c.code {
			t.Errorf("%#x = %d: %v", c.id, c.value, err)
		}
	}
	s := DefaultSettings()
	if err := s.Apply(make([]byte, 7)); codeOf(err) != FrameSizeError {
		t.Errorf("an incomplete setting: %v", err)
	}
	list := AppendSettings(nil, Setting{SettingInitialWindowSize, 1}, Setting{SettingMaxFrameSize, 16385},
		Setting{SettingMaxConcurrentStreams, 2}, Setting{SettingHeaderTableSize, 3}, Setting{SettingMaxHeaderListSize, 4},
		Setting{SettingEnableConnectProtocol, 1})
	if err := s.Apply(list[FrameHeaderSize:]); err != nil || s != (Settings{3, 2, 1, 16385, true}) {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestWindows(t *testing.T) {
	t.Parallel()
	w := NewSendWindow(10)
	w.Consume(10)
	if !w.Add(-5) || w.Size() != -5 {
		t.Errorf("a window may become negative: %d", w.Size())
	}
	if !w.Add(maxWindow) || w.Add(6) {
		t.Error("a window must not overflow")
	}
	r := NewRecvWindow(100)
	if !r.Receive(100) || r.Receive(1) {
		t.Error("the peer must be allowed to send exactly the advertised window")
	}
	if n := r.Consume(49); n != 0 {
		t.Errorf("Consume returned a window update of %d too early", n)
	}
	if n := r.Consume(2); n != 51 || !r.Receive(51) || r.Receive(1) {
		t.Errorf("%d given back", n)
	}
	if n := r.Grow(150); n != 50 || !r.Receive(50) || r.Grow(150) != 0 {
		t.Errorf("grown by %d", n)
	}
}

func TestDecoderBounds(t *testing.T) {
	t.Parallel()
	var got []string
	d := NewDecoder(4096, func(name, value string) { got = append(got, name+"="+value) })
	var e Encoder
	block := e.Append(e.Begin(nil), []byte("server"), []byte("weir"))
	d.Begin(true)
	for i := range block {
		if err := d.Write(block[i:i+1], 1000); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.End(); err != nil || len(got) != 1 || got[0] != "server=weir" || d.Size() != len(block) {
		t.Errorf("%v %v", got, err)
	}
	d.Begin(true)
	if err := d.Write(make([]byte, 11), 10); codeOf(err) != EnhanceYourCalm {
		t.Errorf("too large: %v", err)
	}
	d.Begin(false)
	err := error(nil)
	for i := 0; i <= maxContinuations+1 && err == nil; i++ {
		err = d.Write(nil, 10)
	}
	if codeOf(err) != EnhanceYourCalm {
		t.Errorf("too many frames: %v", err)
	}
	d.Begin(true)
	if err := d.Write([]byte{0x80}, 100); codeOf(err) != CompressionError {
		t.Errorf("broken: %v", err)
	}
	d = NewDecoder(4096, func(string, string) {})
	d.Begin(true)
	if err := d.Write(block[:3], 100); err != nil {
		t.Fatal(err)
	}
	if err := d.End(); codeOf(err) != CompressionError {
		t.Errorf("cut off: %v", err)
	}
}
