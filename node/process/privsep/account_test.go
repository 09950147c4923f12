package privsep

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/errorlog"
)

func TestFindAccount(t *testing.T) {
	t.Parallel()
	at := config.Pos{File: "f", Line: 1}
	tests := []struct {
		user, group string
		err         string
	}{
		{"root", "root", ""},
		{"nobody", "nobody", ""}, // has no group of its name on Debian
		{"root", "no such group", `getgrnam("no such group") failed in f:1`},
		{"no such user", "no such user", `getpwnam("no such user") failed in f:1`},
	}
	for _, tt := range tests {
		cfg := &config.Config{Main: config.Main{User: tt.user, Group: tt.group, UserPos: at}}
		a, err := findAccount(cfg)
		if fmt.Sprint(err) != cmp.Or(tt.err, "<nil>") {
			t.Errorf("%s %s: %v, want %s", tt.user, tt.group, err, tt.err)
		}
		if err == nil && (a.name != tt.user || !slices.Contains(a.groups, a.gid)) {
			t.Errorf("%s %s: %+v", tt.user, tt.group, a)
		}
	}
	if a, err := findAccount(&config.Config{}); err != nil || a.name != DefaultUser || a.gid == 0 {
		t.Errorf("no user: %v, %v", a, err)
	}
}

func TestCheckUserAsNonRoot(t *testing.T) {
	t.Parallel()
	var cfg config.Config
	var log warnings
	cfg.User = "nobody"
	cfg.UserPos = config.Pos{File: "f", Line: 2}
	a, err := CheckWorkerUser(&cfg, 1000, log.logger())
	if a != nil || err != nil {
		t.Errorf("%v, %v", a, err)
	}
	log.expect(t, `the "user" directive makes sense only if the master process runs with super-user privileges, ignored in f:2`)
}

// CheckWorkerUser warns only about writable configuration files, to which a state file does not belong.
func TestCheckUserWarns(t *testing.T) {
	t.Parallel()
	var cfg config.Config
	var log warnings
	dir := t.TempDir()
	key := filepath.Join(dir, "key.pem")
	if err := os.WriteFile(key, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	cfg.User = "nobody"
	cfg.Group = "nobody"
	server := &config.Server{Settings: new(config.Settings), ServerSettings: new(config.ServerSettings)}
	server.TLS.CertificateKeys = []config.Text{{Value: key, Pos: config.Pos{File: "f", Line: 7}}}
	state := &config.Upstream{State: "/state", StatePos: config.Pos{File: "f", Line: 9}}
	cfg.HTTP = &config.HTTP{Servers: []*config.Server{server}, Upstreams: []*config.Upstream{state}}
	open := filepath.Join(dir, "open.conf")
	if err := errors.Join(os.WriteFile(open, nil, 0o600), os.Chmod(open, 0o666)); err != nil {
		t.Fatal(err)
	}
	cfg.Files = []config.File{{Name: "/etc/passwd"}, {Name: open}, {Name: "/state"}}
	if a, err := CheckWorkerUser(&cfg, 0, log.logger()); err != nil || a == nil || a.name != "nobody" {
		t.Errorf("%v, %v", a, err)
	}
	log.expect(t, `user "nobody" can modify configuration file "`+open+`"`)
	if got := log.String(); strings.Contains(got, key) || strings.Contains(got, "/etc/passwd") {
		t.Errorf("unexpected warning: %s", got)
	}
}

// warnings collects log messages.
type warnings struct{ strings.Builder }

func (w *warnings) logger() *errorlog.Logger {
	return errorlog.NewFuncLogger(errorlog.Warn, func(_ errorlog.Level, _ uint64, text string) { fmt.Fprintln(w, text) })
}

func (w *warnings) expect(t *testing.T, want string) {
	t.Helper()
	if !strings.Contains(w.String(), want) {
		t.Errorf("got warnings %q, want %q", w, want)
	}
}
