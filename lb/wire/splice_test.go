package wire_test

import (
	"io"
	"testing"
)

// A head that is written ahead leaves in one segment with the body that is spliced behind it.
func TestHeadOfSplicedBody(t *testing.T) {
	t.Parallel()
	src, feeder := pair(t)
	dst, reader := pair(t)
	before := segments(t, reader)
	if _, err := io.WriteString(feeder, "body"); err != nil {
		t.Fatal(err)
	}
	if n, err := dst.WriteAhead([]byte("head ")); n != 5 || err != nil {
		t.Fatal(n, err)
	}
	if done := dst.SpliceFrom(&src.Socket, 4, patience); done.Moved != 4 {
		t.Errorf("%+v", done)
	}
	got := make([]byte, 9)
	if _, err := io.ReadFull(reader, got); err != nil || string(got) != "head body" {
		t.Fatalf("%q, %v", got, err)
	}
	if n := segments(t, reader) - before; n != 1 {
		t.Errorf("%d segments came", n)
	}
}
