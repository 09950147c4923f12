package main

import (
	"slices"
	"testing"
	"time"
)

func TestParseH2loadLog(t *testing.T) {
	t.Parallel()
	got, err := parseH2loadLog("1798579200000000\t200\t1500\n1798579200000100\t502\t70\n1798579200000200\t-1\t9\n")
	if want := []time.Duration{1500 * time.Microsecond}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
	if _, err := parseH2loadLog("1798579200000000\t200\n"); err == nil {
		t.Error("parseH2loadLog accepted a line without a latency")
	}
}
