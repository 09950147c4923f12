package harness

import (
	"cmp"
	"os"
	"path/filepath"
	"testing"

	"github.com/weir-lb/weir/examples/selfsigned"
)

// WriteTree writes files under dir. Their names may contain directories.
func WriteTree(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		file := filepath.Join(dir, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
}

// NewKeyPair returns a self-signed ECDSA certificate for localhost.
func NewKeyPair(t *testing.T) selfsigned.KeyPair {
	t.Helper()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "localhost")
	if err != nil {
		t.Fatal(err)
	}
	return pair
}
