package scgi

import "testing"

func TestRequest(t *testing.T) {
	var q Request
	buf := []byte("old")
	name := []byte("A")
	value := []byte("b\x00SCRIPT\x00c")
	allocs := testing.AllocsPerRun(10, func() { buf, _ = q.End(q.AppendParam(q.Begin(buf, 27), name, value)) })
	if want := "31:CONTENT_LENGTH\x0027\x00A\x00b SCRIPT c\x00,"; string(buf) != want || allocs > 0 {
		t.Errorf("got %q with %v allocations, want %q", buf, allocs, want)
	}
}
