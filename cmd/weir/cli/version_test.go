package cli

import (
	"testing"
)

func TestCommit(t *testing.T) {
	t.Parallel()
	for module, want := range map[string]string{
		"":                                   "",
		"(devel)":                            "",
		"v0.1.0":                             "",
		"v0.0.0-20261218231500-ff70aba01234": " (commit ff70aba01234 of 2026-12-18)",
		"v0.1.1-0.20261218231500-ff70aba01234+dirty": " (commit ff70aba01234 of 2026-12-18, modified)",
	} {
		if got := commitSuffix(module); got != want {
			t.Errorf("%s: %q, want %q", module, got, want)
		}
	}
}
