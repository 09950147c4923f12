package privsep

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/weir-lb/weir/config"
)

// TestAccountFromNameService checks that users and groups are found that only getent knows.
func TestAccountFromNameService(t *testing.T) {
	s := nameService{filepath.Join(t.TempDir(), "getent")}
	const script = `#!/bin/sh
case "$*" in
"passwd ldapuser" | "passwd 70001") echo 'ldapuser:*:70001:70002:Web:/:/bin/false' ;;
"group ldapgroup") echo 'ldapgroup:*:70003:' ;;
"initgroups ldapuser") echo 'ldapuser              70004 70003' ;;
*) exit 2 ;;
esac
`
	if err := os.WriteFile(s.getentPath, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]*WorkerAccount{
		"user ldapuser;":           {name: "ldapuser", uid: 70001, gid: 70002, groups: []int{70002, 70004, 70003}},
		"user ldapuser ldapgroup;": {name: "ldapuser", uid: 70001, gid: 70003, groups: []int{70003, 70004, 70002}},
		"user ldapuser nosuch;":    nil,
		"user nosuch;":             nil,
		"user 70001;":              nil,
	} {
		cfg, err := config.Load(config.Options{File: "/weir.conf", ReadFile: func(string) ([]byte, error) { return []byte(line + " http {}"), nil }})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.lookupAccount(cfg); !reflect.DeepEqual(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%s: %+v, %v; want %+v", line, got, err, want)
		}
	}
}
