package cluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/host"
)

func TestMembersFileIsRemovedWithTheLastOtherMember(t *testing.T) {
	t.Parallel()
	path := membersFile(filepath.Join(t.TempDir(), "data") + "/")
	err := writeMembersFile(host.Host{}, path, map[string]string{"a": "[2001:db8::1]:7946"})
	text, _ := os.ReadFile(path)
	if got := parseMembersFile(text); err != nil || !slices.Equal(got, []config.JoinAddress{{Host: "2001:db8::1", Port: 7946}}) {
		t.Errorf("got %v, %v", got, err)
	}
	err = writeMembersFile(host.Host{}, path, nil)
	if _, statErr := os.Stat(path); err != nil || statErr == nil {
		t.Errorf("the file remains: %v", err)
	}
}

func FuzzParseMembersFile(f *testing.F) {
	f.Add([]byte("# comment\n192.0.2.1:7946\r\n:1\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		for _, a := range parseMembersFile(text) {
			if a.Host == "" {
				t.Errorf("empty host in %q", text)
			}
		}
	})
}
