package state

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestFirstVersionCompatibility decodes a golden file from the first version and re-encodes it byte for byte. The file
// has one quoted line per command, followed by the resulting snapshot.
func TestFirstVersionCompatibility(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/first-version.log")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	s := &State{}
	for i, line := range lines {
		written, err := strconv.Unquote(line)
		if err != nil {
			t.Fatal(err)
		}
		if i == len(lines)-1 {
			read, err := ReadSnapshot(strings.NewReader(written))
			if err != nil {
				t.Fatal(err)
			}
			checkBytes(t, "the state", snapshot(t, s), written)
			checkBytes(t, "the snapshot", snapshot(t, read), written)
			break
		}
		c, err := Decode([]byte(written))
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		again, err := c.Encode()
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		checkBytes(t, "the command", again, written)
		var r Result
		s, r = s.Apply(c, uint64(i+1), time.UnixMilli(int64(1000*(i+1))))
		if r.Code != Accepted {
			t.Errorf("%s: %+v", line, r)
		}
	}
}

func checkBytes(t *testing.T, what string, got []byte, want string) {
	t.Helper()
	if !bytes.Equal(got, []byte(want)) {
		t.Errorf("%s:\ngot  %q\nwant %q", what, got, want)
	}
}
