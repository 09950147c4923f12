package static

import (
	"io/fs"
	"syscall"

	"github.com/weir-lb/weir/lb/dryrun"
	"github.com/weir-lb/weir/lb/request"
)

// standInModTime is the modification time of a stand-in file: the beginning of the year 2000.
const standInModTime = 946684800

// testOf returns the test of "weir config test" that r belongs to, or nil.
func testOf(r *request.Request) *dryrun.Exchange {
	if r.Explanation == nil {
		return nil
	}
	return r.Explanation.Test
}

// hasStandInFiles reports whether a test has replaced the file system for r.
func hasStandInFiles(r *request.Request) bool {
	test := testOf(r)
	return test != nil && test.Request.Files != nil
}

// openStandIn is open for a request that has stand-in files.
func openStandIn(r *request.Request, name []byte) (openFile, error) {
	file := openFile{name: name, modTimeUnix: standInModTime, fd: -1}
	test := testOf(r)
	isDir, exists := test.Request.Files.Stat(test.Result.Prefix, string(name))
	if !exists {
		return file, syscall.ENOENT
	}
	if isDir {
		file.mode = fs.ModeDir
	}
	return file, nil
}

// recordLookup tells a test whether a file exists.
func recordLookup(r *request.Request, name []byte, mode fs.FileMode, err error) {
	if test := testOf(r); test != nil {
		test.Result.RecordLookup(string(name), mode.IsDir(), err == nil)
	}
}

// recordServed tells a test which file or directory its response has.
func recordServed(r *request.Request, name []byte) {
	if test := testOf(r); test != nil && r.Parent == nil {
		test.Result.File = dryrun.AbsPath(test.Result.Prefix, string(name))
	}
}
