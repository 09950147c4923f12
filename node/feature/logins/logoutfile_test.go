package logins

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/durable"
)

func TestFailedSaveIsRepeated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "missing")
		s := &Service{logoutFile: newLogoutFile(Options{Files: &durable.Dir{Path: dir}})}
		s.saveLogouts([]string{"oidc/a/c", "oidc/a/b"})
		synctest.Wait()
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Second)
		if text, err := os.ReadFile(filepath.Join(dir, logoutFileName)); string(text) != `{"version":1,"keys":["oidc/a/b","oidc/a/c"]}` {
			t.Errorf("the file has %s, %v", text, err)
		}
	})
}
