package durable

import (
	"errors"
	"math"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-lb/weir/internal/testing/disktest"
)

type number struct {
	N float64 `json:"n,omitempty"`
}

type testFile struct {
	*File[number]
	dir  *Dir
	disk disktest.Disk
}

func withFile(t *testing.T, test func(*testing.T, *testFile)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := &testFile{}
		f.dir = &Dir{Host: f.disk.Host(), Path: t.TempDir()}
		f.File = NewFile[number](f.dir, "n.json", 1)
		defer f.dir.Close()
		test(t, f)
	})
}

func (f *testFile) checkFailure(t *testing.T, cause error) {
	t.Helper()
	var want []Failure
	if cause != nil {
		want = []Failure{{Name: "n.json", Cause: cause.Error()}}
	}
	if got := f.dir.Failures(); !slices.Equal(got, want) {
		t.Errorf("failures: got %v, want %v", got, want)
	}
}

func checkError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// checkText treats a missing file as empty.
func checkText(t *testing.T, path, want string) {
	t.Helper()
	if got, _ := os.ReadFile(path); string(got) != want {
		t.Errorf("the file has %q, want %q", got, want)
	}
}

func TestFileSavesOnlyChanges(t *testing.T) {
	withFile(t, func(t *testing.T, f *testFile) {
		zero, err := f.Load()
		checkError(t, err, nil)
		f.Set(zero)
		checkError(t, f.Flush(time.Second), nil)
		checkText(t, f.Path(), "")
		f.Set(number{1})
		checkError(t, f.Flush(time.Second), nil)
		checkText(t, f.Path(), `{"version":1,"n":1}`)
		if got, err := f.Load(); got.N != 1 || err != nil {
			t.Errorf("loaded %v, %v", got, err)
		}
		f.Set(zero)
		f.dir.Close()
		checkText(t, f.Path(), `{"version":1}`)
	})
}

func TestFileRetriesAndReportsLastingFailure(t *testing.T) {
	withFile(t, func(t *testing.T, f *testFile) {
		reports := make(chan error, 100)
		f.OnFailure(func(err error) { reports <- err })
		f.disk.Fail(syscall.ENOSPC)
		f.Set(number{1})
		checkError(t, f.Flush(time.Millisecond), syscall.ENOSPC)
		f.checkFailure(t, nil)
		<-time.After(time.Minute)
		f.Set(number{2})
		f.checkFailure(t, syscall.ENOSPC)
		f.disk.Fail(nil)
		<-time.After(maxRetryDelay)
		checkText(t, f.Path(), `{"version":1,"n":2}`)
		f.checkFailure(t, nil)
		if len(reports) != 1 {
			t.Errorf("the failure was reported %d times", len(reports))
		}
	})
}

func TestFileKeepsLatestValueWhileDiskHangs(t *testing.T) {
	withFile(t, func(t *testing.T, f *testFile) {
		repair := f.disk.Hang()
		f.Set(number{1})
		checkError(t, f.Flush(failureDelay), ErrTimeout)
		f.checkFailure(t, ErrTimeout)
		f.Set(number{2})
		if got, err := f.Load(); got.N != 2 || err != nil {
			t.Errorf("loaded %v, %v", got, err)
		}
		repair()
		checkError(t, f.Flush(time.Second), nil)
		checkText(t, f.Path(), `{"version":1,"n":2}`)
	})
}

func TestClosedDirIsNotWritten(t *testing.T) {
	withFile(t, func(t *testing.T, f *testFile) {
		repair := f.disk.Hang()
		f.Set(number{1})
		f.dir.Close()
		f.Set(number{2})
		repair()
		<-time.After(time.Minute)
		if left, _ := os.ReadDir(f.dir.Path); len(left) > 0 {
			t.Errorf("written after Close: %v", left)
		}
		f.dir.Reopen()
		f.Set(number{1})
		checkError(t, f.Flush(time.Second), nil)
		checkText(t, f.Path(), `{"version":1,"n":1}`)
	})
}

func TestFileReplacesCorruptButNotNewerFormat(t *testing.T) {
	withFile(t, func(t *testing.T, f *testFile) {
		checkError(t, os.WriteFile(f.Path(), []byte(`{"n":7,"n":""}`), 0o600), nil)
		if got, err := f.Load(); got.N != 0 || err == nil {
			t.Errorf("loaded %v, %v", got, err)
		}
		f.Set(number{1})
		checkError(t, f.Flush(time.Second), nil)
		checkError(t, os.WriteFile(f.Path(), []byte(`{"version":2}`), 0o600), nil)
		f.Set(number{2})
		checkError(t, f.Flush(time.Second), ErrNewerFormat)
		checkText(t, f.Path(), `{"version":2}`)
	})
}

func TestFileReportsValueWithoutEncoding(t *testing.T) {
	withFile(t, func(t *testing.T, f *testFile) {
		f.Set(number{math.NaN()})
		if f.Flush(time.Second) == nil {
			t.Error("NaN was saved")
		}
	})
}

func TestFileWithoutDirectorySavesNothing(t *testing.T) {
	withFile(t, func(t *testing.T, f *testFile) {
		f.dir.Path = ""
		f.disk.Fail(syscall.EIO)
		f.Set(number{1})
		checkError(t, f.Flush(time.Second), nil)
	})
}
