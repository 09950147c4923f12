package main

import (
	"encoding/xml"
	"io"
	"net/http"
	"slices"
	"syscall"
	"testing"
)

func TestElementsAreVisibleOnlyInTheirFrames(t *testing.T) {
	got := visibleSpans([][]string{{"a", "b", "c"}, {"a", "c"}, {"b"}})
	want := []span{{start: 0, end: 2, elements: "ac"}, {start: 0, end: 1, elements: "b"}, {start: 2, end: 3, elements: "b"}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAnimationShowsFailures(t *testing.T) {
	users := newSimulatedUsers(nil)
	users.recordLogin("one")
	before := frame{users: users.snapshot()}
	users.recordAttempt(0, &http.Response{StatusCode: http.StatusOK}, nil)
	users.recordAttempt(0, &http.Response{StatusCode: http.StatusBadGateway}, nil)
	users.recordAttempt(2, nil, io.EOF)
	users.recordAttempt(2, nil, syscall.ECONNREFUSED)
	users.recordLogout("one", true)
	after := frame{terminal: "$ a <b && c", users: users.snapshot()}

	var svg struct {
		Texts []string `xml:"g>text"`
	}
	if err := xml.Unmarshal([]byte(renderAnimation([]frame{before, after})), &svg); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"Users on backend 1: 1", "Failed requests: 2", "Lost sessions: 1 of 1", "Refused connections: 1", "down", after.terminal} {
		if !slices.Contains(svg.Texts, want) {
			t.Errorf("%q is not among %q", want, svg.Texts)
		}
	}
}
