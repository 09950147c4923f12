package durable

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-lb/weir/internal/testing/disktest"
)

func TestJournalAppendsOnlyAfterWholeRecord(t *testing.T) {
	t.Parallel()
	var disk disktest.Disk
	j := Journal{Host: disk.Host(), Path: filepath.Join(t.TempDir(), "journal")}
	checkError(t, j.Append([]byte("a")), errTornJournal)
	checkError(t, j.Rewrite([]byte("header ")), nil)
	disk.Fail(syscall.ENOSPC)
	checkError(t, j.Append([]byte("a")), syscall.ENOSPC)
	disk.Fail(nil)
	checkError(t, j.Append([]byte("b")), errTornJournal)
	checkError(t, j.Rewrite([]byte("header ab")), nil)
	checkError(t, j.AppendWithoutSync([]byte("c")), nil)
	checkText(t, j.Path, "header abc")
	if j.Size() != 10 {
		t.Errorf("the size is %d", j.Size())
	}
}

func TestJournalResumesAfterTornLineAndDeletion(t *testing.T) {
	t.Parallel()
	j := Journal{Path: filepath.Join(t.TempDir(), "journal")}
	checkError(t, os.WriteFile(j.Path, []byte("header\nto"), 0o600), nil)
	for _, want := range []string{"header\nto\na\n", "header\na\n"} {
		checkError(t, j.ResumeLines([]byte("header\n")), nil)
		checkError(t, j.Append([]byte("a\n")), nil)
		checkText(t, j.Path, want)
		checkError(t, os.Remove(j.Path), nil)
		checkError(t, j.Append([]byte("b\n")), os.ErrNotExist)
	}
}
