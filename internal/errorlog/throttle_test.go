package errorlog

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// Neither one sender nor many spoofed addresses can flood the log.
func TestRejectionThrottle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var r RejectionLogThrottle
		var lines []string
		refuse := func(from, why string) {
			if line := r.Message(from, why); line != "" {
				lines = append(lines, line)
			}
		}
		for i := range 1000 {
			refuse(fmt.Sprint("10.0.0.1:", i), "it shows no certificate")
		}
		if len(lines) != 1 || lines[0] != "rejected traffic from 10.0.0.1:0: it shows no certificate" {
			t.Errorf("%q", lines)
		}
		for i := range 5000 {
			refuse(fmt.Sprintf("10.%d.%d.1:7946", i>>8, i&255), "it is not encrypted")
		}
		if len(lines) != 1+maxLinesPerRejectionReason || len(r.perHost.stateByKey) > maxThrottleKeys {
			t.Errorf("%d lines, %d things", len(lines), len(r.perHost.stateByKey))
		}
		time.Sleep(throttleWindow)
		refuse("10.9.9.9", "it is not encrypted")
		if last := lines[len(lines)-1]; !strings.HasSuffix(last, "10.9.9.9: it is not encrypted (4990 similar messages suppressed)") {
			t.Errorf("last line = %q", last)
		}
	})
}
