package logins

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
)

func TestFailedSaveIsRepeated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "missing")
		f := &logoutFile{path: filepath.Join(dir, logoutFileName)}
		keys := []string{"oidc/a/b"}
		save := func() bool {
			defer synctest.Wait()
			return f.save(keys)
		}
		save()
		if save() {
			t.Error("the keys count as saved after a failed write")
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		save()
		if !save() || !slices.Equal(f.load(), keys) {
			t.Errorf("the file has %q", f.load())
		}
	})
}
