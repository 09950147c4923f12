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
		var r RejectionThrottle
		var lines []string
		refuse := func(from, why string) {
			if line := r.Message(from, why); line != "" {
				lines = append(lines, line)
			}
		}
		for i := range 1000 {
			refuse(fmt.Sprint("10.0.0.1:", i), "it shows no certificate")
		}
		if len(lines) != 1 || lines[0] != "refused what came from 10.0.0.1:0: it shows no certificate" {
			t.Errorf("%q", lines)
		}
		for i := range 5000 {
			refuse(fmt.Sprintf("10.%d.%d.1:7946", i>>8, i&255), "it is not encrypted")
		}
		if len(lines) != 1+maxHostsPerReason || len(r.hosts.keys) > maxThrottleKeys {
			t.Errorf("%d lines, %d things", len(lines), len(r.hosts.keys))
		}
		time.Sleep(throttleWindow)
		refuse("10.9.9.9", "it is not encrypted")
		if last := lines[len(lines)-1]; !strings.HasSuffix(last, "10.9.9.9: it is not encrypted (and 4990 more since the last line about it)") {
			t.Errorf("the last is %q", last)
		}
	})
}
