package worklist

import (
	"slices"
	"testing"
)

func TestItemsAreListedOnceUntilDropped(t *testing.T) {
	t.Parallel()
	var l List[int]
	flags := make([]Flag, 3)
	for _, i := range []int{0, 1, 0, 2, 1} {
		l.Add(i, &flags[i])
	}
	kept := l.Filter(func(i int) bool {
		if i == 2 { // it changes again during the visit
			l.Add(i, &flags[i])
		}
		return i == 1
	})
	if got := l.Items(); !slices.Equal(kept, []int{1}) || !slices.Equal(got, []int{1, 2}) {
		t.Errorf("kept %v and listed %v, want [1] and [1 2]", kept, got)
	}
	l.Take()
	l.Add(1, &flags[1])
	if got := l.Take(); !slices.Equal(got, []int{1}) {
		t.Errorf("got %v, want [1]", got)
	}
}

func TestPanicKeepsUnvisitedItems(t *testing.T) {
	t.Parallel()
	var l List[int]
	l.Add(0, new(Flag))
	l.Add(1, new(Flag))
	defer func() {
		if got := l.Items(); recover() == nil || !slices.Equal(got, []int{1}) {
			t.Errorf("got %v, want a panic and [1]", got)
		}
	}()
	l.Filter(func(int) bool { panic("bug") })
}
