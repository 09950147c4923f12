package program

import (
	"os"
	"testing"
)

// SkipUnlessArchiving skips the test that records the stored data of a release, unless WEIR_RECORD_ARCHIVE is 1.
func SkipUnlessArchiving(t testing.TB) {
	t.Helper()
	if os.Getenv("WEIR_RECORD_ARCHIVE") != "1" {
		t.Skip("records the archive of a release; run it with make record-archive")
	}
}
