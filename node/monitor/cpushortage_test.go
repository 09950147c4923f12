package monitor

import (
	"testing"
	"time"
)

func TestMoveAfterPauseOrShortageNamesCPU(t *testing.T) {
	t.Parallel()
	const prefix = "node n1 lost virtual IP 192.0.2.1 after "
	for _, c := range []struct {
		lateness, age time.Duration
		isShort       bool
		want          string
	}{
		{lateness: 2840 * time.Millisecond, age: time.Second, want: prefix + "its process was paused or got no CPU time for at least 2.8s"},
		{lateness: 200 * time.Millisecond, isShort: true, want: prefix + "it was short of CPU time"},
		{lateness: 200 * time.Millisecond},
		{lateness: time.Minute, age: pauseMemory},
	} {
		var d pauseDetector
		o := nodeHealthSnapshot{now: time.Now(), status: Status{Node: "n1"}, isShortOfCPU: c.isShort}
		d.record(o.now.Add(-c.age), c.lateness)
		if e, ok := d.explainMove(&o, "192.0.2.1"); e.Text != c.want || ok != (c.want != "") {
			t.Errorf("%+v: got %q, %t", c, e.Text, ok)
		}
	}
}
