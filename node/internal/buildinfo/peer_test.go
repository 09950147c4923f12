package buildinfo

import "testing"

func TestIsTooOld(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]bool{
		"0.1.0": true, "0.2.0": true, "0.2.11-rc1": true,
		OldestPeer: false, "0.10.0": false, "1.0.0": false, "": false, "test": false,
	} {
		if got := IsTooOld(version); got != want {
			t.Errorf("%q: got %t, want %t", version, got, want)
		}
	}
}
