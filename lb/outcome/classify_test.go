package outcome

import (
	"slices"
	"testing"
	"time"
)

func TestClassify(t *testing.T) {
	t.Parallel()
	for attempt, want := range map[Attempt]Kind{
		{Status: 200}:                         Served,
		{Status: 101}:                         Served,
		{Status: 404}:                         Rejected,
		{Status: 404, IsBrokenByServer: true}: Rejected,
		{Status: 501}:                         Rejected,
		{Status: 501, IsGetOrHead: true}:      Failed,
		{Status: 500}:                         Failed,
		{Status: 503, IsBrokenByServer: true}: Failed,
		{Status: 999}:                         Failed,
		{IsBrokenByServer: true}:              Failed,
		{Status: 200, IsBrokenByServer: true}: Truncated,
		{Status: 200, IsBrokenByServer: true, StreamTime: time.Second}: Truncated,
		{Status: 200, IsBrokenByServer: true, StreamTime: time.Minute}: Interrupted,
		{}: Abandoned,
	} {
		if got := Classify(attempt); got != want {
			t.Errorf("%+v: got kind %d, want %d", attempt, got, want)
		}
	}
}

func TestOnlySomeGRPCStatusesBlameServer(t *testing.T) {
	t.Parallel()
	var failed []int
	for code := -1; code <= 17; code++ {
		if Classify(Attempt{Status: StatusOfGRPC(code)}) == Failed {
			failed = append(failed, code)
		}
	}
	if want := []int{-1, 2, 4, 13, 14, 15, 17}; !slices.Equal(failed, want) {
		t.Errorf("got %v, want %v", failed, want)
	}
}
