package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/weir-lb/weir/node/feature/rollout"
)

func TestSecretFilesAsEditorsSaveThem(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{
		"päss":           "päss",
		"päss\n":         "päss",
		"päss\r":         "päss",
		"\ufeffpäss\r\n": "päss",
		"päss\n\n":       "päss\n",
		"\xff\xfep\x00\xe4\x00\xac\x20\r\x00\n\x00": "pä€",
		"\xfe\xff\x00p\x00\xe4\x20\xac\x00\n":       "pä€",
		"p\x00\x93\x41":                             "p\x00\x93\x41",
	} {
		if got := decodeSecretValue([]byte(file)); got != want {
			t.Errorf("%q: got %q, want %q", file, got, want)
		}
	}
}

func TestLongSecretFileIsRefusedNotCutOff(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(path, []byte("\xff\xfe"+strings.Repeat("x\x00", 10*rollout.MaxSecretBytes)), 0o600); err != nil {
		t.Fatal(err)
	}
	value, err := new(Program).readSecretValue("key", path)
	if err != nil || len(value) <= rollout.MaxSecretBytes {
		t.Errorf("read %d bytes: %v", len(value), err)
	}
}

func FuzzSecretValue(f *testing.F) {
	f.Add([]byte("\xff\xfep\x00\r\x00\n\x00"))
	f.Add([]byte("a\nb\n"))
	f.Fuzz(func(t *testing.T, file []byte) {
		r := rollout.SetSecretRequest{Value: decodeSecretValue(file)}
		if r.Validate() == nil && (strings.ContainsAny(r.Value, "\x00\r\n\ufeff") || !utf8.ValidString(r.Value)) {
			t.Errorf("accepted %q", r.Value)
		}
	})
}
