package node

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"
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
	if err := os.WriteFile(s.getent, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]*account{
		"user ldapuser;":           {name: "ldapuser", uid: 70001, gid: 70002, groups: []int{70002, 70004, 70003}},
		"user ldapuser ldapgroup;": {name: "ldapuser", uid: 70001, gid: 70003, groups: []int{70003, 70004, 70002}},
		"user ldapuser nosuch;":    nil,
		"user nosuch;":             nil,
		"user 70001;":              nil,
	} {
		if got, err := s.account(parse(t, line+" http {}")); !reflect.DeepEqual(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%s: %+v, %v; want %+v", line, got, err, want)
		}
	}
}
