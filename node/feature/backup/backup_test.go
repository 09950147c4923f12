package backup

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/weir-lb/weir/consensus/state"
)

// version1 pins the field names of the first format.
const version1 = `weir backup 1
{"created":"2026-01-02T03:04:05Z","weir_version":"0.1.0","cluster":"shop","node":"lb1","stale":true,` +
	`"upstreams":[{"name":"app","seeded":true,"servers":[` +
	`{"id":1,"edit":{"weight":3},"order":{"kind":"down","who":"root","why":"disk","since":5,"modified":0,"address":"192.0.2.1:80"}},` +
	`{"id":2,"removed":{"modified":0,"who":"root"}},` +
	`{"id":18446744073709551615,"added":{"name":"192.0.2.2:80","weight":2,"max_fails":1,"fail_timeout":10000000000}}]}],` +
	`"keyval_zones":{"blocked":{"a":{"value":"1","until":7}}},` +
	`"sticky_keys":[{"id":9,"state":"active","since":1,"index":2,"secret":"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}],"ticket_keys":null,` +
	`"history":[{"index":4,"at":5,"actor":"root","server":"a","servers":[{"upstream":"app","id":2,"was":{},"is":{"removed":true}}]}]}
`

func edited(from, to string) []byte {
	return appendChecksum([]byte(strings.Replace(version1, from, to, 1)))
}

func TestVersion1(t *testing.T) {
	t.Parallel()
	file := edited("", "")
	for name, variant := range map[string][]byte{
		"as written":    file,
		"BOM and CRLF":  append([]byte("\ufeff"), bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n"))...),
		"no final LF":   file[:len(file)-1],
		"unknown field": edited(`"node"`, `"later":1,"node"`),
	} {
		b, err := Decode(variant)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if again, err := b.Encode(); err != nil || !bytes.Equal(again, file) {
			t.Errorf("%s: encoded as %s, %v", name, again, err)
		}
	}
}

func TestBadFilesAreRefused(t *testing.T) {
	t.Parallel()
	file := edited("", "")
	for _, c := range []struct {
		file []byte
		want string
	}{
		{nil, "the file is empty"},
		{[]byte("events {}\n"), "not a weir backup"},
		{[]byte("\x1f\x8b\x08"), "gzip"},
		{bytes.Replace(file, []byte("disk"), []byte("dusk"), 1), "damaged"},
		{append(bytes.Clone(file), file...), "damaged"},
		{edited(`"kind":"down"`, `"kind":"off"`), `unknown admin state "off"`},
		{edited(`"weight":2`, `"weight":0`), "invalid weight"},
		{edited("AAAAAAAA", ""), "want 32"},
		{edited(`"servers":[{"upstream"`, `"other":[{"upstream"`), "change 4 in the backup's history has an empty server list"},
	} {
		if _, err := Decode(c.file); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
	for n := 1; n < len(file)-1; n++ {
		if _, err := Decode(file[:n]); err == nil || !strings.Contains(err.Error(), "truncated") {
			t.Fatalf("first %d bytes: %v", n, err)
		}
	}
	if _, err := Decode([]byte("weir backup 3\nanything")); !errors.Is(err, state.ErrNewerFormat) {
		t.Errorf("newer format: %v", err)
	}
}

// FuzzDecode checks that whatever Decode accepts can be imported and written again.
func FuzzDecode(f *testing.F) {
	f.Add([]byte(version1))
	f.Add([]byte("weir backup 1\nnull\n"))
	f.Fuzz(func(t *testing.T, content []byte) {
		_, _ = Decode(content)
		b, err := Decode(appendChecksum(content)) // the fuzzer would never find a valid checksum
		if err != nil {
			return
		}
		s := &state.State{}
		saved := &state.SavedState{
			Upstreams:   b.Upstreams,
			KeyvalZones: b.Zones,
			KeyRings:    map[state.KeyRingKind]state.KeyRing{state.StickyKeyRing: b.StickyKeys},
		}
		for _, c := range s.PlanImport(saved) {
			var r state.Result
			s, r = s.Apply(state.Command{Change: c}, s.Index()+1, b.Created)
			if r.Code != state.Accepted {
				t.Fatalf("import refused: %+v", r)
			}
		}
		file, err := b.Encode()
		if err != nil {
			return // a time that JSON can read but not write
		}
		if again, err := Decode(file); err != nil || !reflect.DeepEqual(again.Zones, b.Zones) {
			t.Fatalf("after a round trip: %+v, %v", again, err)
		}
	})
}
