package lb

import (
	"testing"
	"time"

	"github.com/weir-lb/weir/lb/request"
)

func TestTraceRateLimitAdmitsRareGroup(t *testing.T) {
	const seconds, limit = 100, 10
	var l traceList
	admitted := map[traceGroup]int{}
	for second := range int64(seconds) {
		for i := range traceGroup(101) {
			if group := i / 100; l.admit(1+second, limit, group) {
				admitted[group]++
			}
		}
	}
	if admitted[0] != seconds*(limit+1) || admitted[1] < seconds/2 {
		t.Errorf("admitted %d requests of the flood and %d rare ones", admitted[0], admitted[1])
	}
}

func TestTunnelsAndLargeTransfersAreNotSlow(t *testing.T) {
	waited := []request.Attempt{{HeaderTime: time.Minute}}
	for name, c := range map[string]struct {
		r    *request.Request
		want bool
	}{
		"small response":  {&request.Request{}, true},
		"WebSocket":       {&request.Request{Response: request.Response{Status: 101}}, false},
		"download":        {&request.Request{Response: request.Response{BodyBytesSent: 1e6}}, false},
		"late download":   {&request.Request{Response: request.Response{BodyBytesSent: 1e6}, Attempts: waited}, true},
		"streamed upload": {&request.Request{Body: request.Body{BytesReceived: 1e6}, Attempts: waited}, false},
		"buffered upload": {&request.Request{Body: request.Body{BytesReceived: 1e6, BufferedSize: 1e6}, Attempts: waited}, true},
	} {
		if got := new(tracer).isSlow(c.r, time.Hour); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
