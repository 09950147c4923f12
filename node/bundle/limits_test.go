package bundle

import (
	"runtime"
	"strings"
	"testing"
)

// A serving node diffs an upload before any validation.
func TestLargestFilesAreDisplayedInLittleMemory(t *testing.T) {
	for _, unit := range []string{"\n", "a ", "#\n", `"a" `} {
		b := &Bundle{Dir: "/", Main: "a", Files: []File{{Name: "a", Data: []byte(strings.Repeat(unit, MaxBytes/len(unit)))}}}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := b.AddStandardIncludes()
		changes := Diff(nil, b)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || !changes[0].Hidden || allocated > 4*MaxBytes {
			t.Errorf("%q: allocated %d MB, hidden %t, error %v", unit, allocated>>20, changes[0].Hidden, err)
		}
	}
}
