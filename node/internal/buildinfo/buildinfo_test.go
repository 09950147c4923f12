package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestSourceID(t *testing.T) {
	settings := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"}, {Key: "vcs.modified", Value: "true"}}
	for version, want := range map[string]string{
		"v0.1.0":                             "v0.1.0",
		"(devel)":                            "0123456789ab+dirty",
		"v0.0.0-20261218231500-ff70aba01234": "ff70aba01234",
		"v0.1.1-0.20261218231500-ff70aba01234+dirty": "ff70aba01234+dirty",
	} {
		if got := sourceID(&debug.BuildInfo{Main: debug.Module{Version: version}, Settings: settings}); got != want {
			t.Errorf("%s: got %q, want %q", version, got, want)
		}
	}
}

func TestBinaryWithoutCommitHasID(t *testing.T) {
	if ID() == "" {
		t.Error("the test binary has no build")
	}
}
