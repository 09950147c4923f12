package errorlog

import (
	"io"
	"strconv"
	"testing"
)

func TestRecentKeepsRareMessagesDuringFlood(t *testing.T) {
	var recent Recent
	log, err := NewOutputSet(Options{Stderr: io.Discard, Recent: &recent}).Open([]Target{{Level: Error, Stderr: true}})
	if err != nil {
		t.Fatal(err)
	}
	log.Log(Notice, 0, "new leader")
	log.Log(Error, 0, "disk full")
	log.Log(Alert, 1, "panic")
	log.Log(Info, 0, "too verbose")
	buffer := []byte("GET /")
	for i := range 1000 {
		log.Log(Error, 2, strconv.Itoa(i), ContextField{Name: "request", Value: buffer}, ContextField{Name: "request", Value: []byte("tag")})
	}
	clear(buffer)
	entries := recent.Entries()
	if len(entries) != 3+recentPerRing {
		t.Fatalf("got %d entries", len(entries))
	}
	if last := entries[len(entries)-1]; entries[3].Message != "800" || last.Message != "999" || last.Request != "GET /" {
		t.Errorf("got %+v to %+v", entries[3], last)
	}
}
