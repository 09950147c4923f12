package static

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/weir-lb/weir/config"
)

// cacheFixture opens the files of a directory through an open file cache, at chosen times.
type cacheFixture struct {
	t      *testing.T
	dir    string
	caches OpenFileCaches
	opener FileOpener
}

func newCacheFixture(t *testing.T, change func(*config.OpenFileCache)) *cacheFixture {
	t.Parallel()
	f := &cacheFixture{t: t, dir: t.TempDir()}
	s := &config.Settings{
		OpenFileCache: config.OpenFileCache{
			Limits:  &config.OpenFileLimits{Max: 2, Inactive: 20 * time.Second},
			Valid:   30 * time.Second,
			MinUses: 1,
		},
	}
	change(&s.OpenFileCache)
	f.opener, _ = NewFileOpener(s, &f.caches, variables())
	t.Cleanup(func() {
		f.caches.Close()
		f.wantDescriptors(0)
	})
	return f
}

// replace creates a file with a new inode, as a deployment does.
func (f *cacheFixture) replace(name, content string) {
	path := filepath.Join(f.dir, name)
	if err := os.WriteFile(path+".new", []byte(content), 0o644); err != nil {
		f.t.Error(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		f.t.Error(err)
	}
}

func (f *cacheFixture) open(second int64, name string) (openFile, error) {
	r, _, _ := newRequest(f.t, "GET /")
	r.Start = time.Unix(second, 0)
	return f.opener.open(r, []byte(filepath.Join(f.dir, name)))
}

// readAndClose returns the content of a file, or the error.
func readAndClose(file openFile, err error) string {
	if err != nil {
		return err.Error()
	}
	defer file.close()
	content := make([]byte, file.size)
	if _, err := fdReaderAt(file.fd).ReadAt(content, 0); err != nil {
		return err.Error()
	}
	return string(content)
}

func (f *cacheFixture) want(second int64, name, want string) {
	f.t.Helper()
	if got := readAndClose(f.open(second, name)); got != want {
		f.t.Errorf("%s at second %d: got %q, want %q", name, second, got, want)
	}
}

func (f *cacheFixture) wantDescriptors(want int64) {
	f.t.Helper()
	if got := f.caches.fdBudget.numOpen.Load(); got != want {
		f.t.Errorf("%d descriptors are cached, want %d", got, want)
	}
}

func TestOpenFileCacheValidAndInactive(t *testing.T) {
	f := newCacheFixture(t, func(*config.OpenFileCache) {})
	f.replace("a", "first")
	f.want(0, "a", "first")
	f.replace("a", "second")
	f.want(15, "a", "first")
	f.want(29, "a", "first")
	f.want(30, "a", "second")
	f.replace("a", "third")
	f.want(51, "a", "third")
	f.wantDescriptors(1)
}

func TestOpenFileCacheEvictsLeastRecentlyUsed(t *testing.T) {
	f := newCacheFixture(t, func(*config.OpenFileCache) {})
	for _, name := range []string{"a", "b", "c"} {
		f.replace(name, "old")
	}
	f.want(0, "a", "old")
	inUse, err := f.open(1, "b")
	f.want(2, "a", "old")
	f.want(3, "c", "old")
	f.replace("a", "new")
	f.replace("b", "new")
	f.want(4, "a", "old")
	f.want(5, "b", "new")
	if got := readAndClose(inUse, err); got != "old" {
		t.Errorf("a file that was evicted while in use: got %q, want its content", got)
	}
	f.wantDescriptors(2)
}

func TestOpenFileCacheMinUses(t *testing.T) {
	f := newCacheFixture(t, func(c *config.OpenFileCache) { c.MinUses = 3 })
	for use, want := range []string{"0", "1", "2", "2"} {
		f.replace("a", fmt.Sprint(use))
		f.want(0, "a", want)
	}
}

func TestOpenFileCacheErrors(t *testing.T) {
	const missing = "no such file or directory"
	for cached, want := range map[bool]string{false: "created", true: missing} {
		t.Run(fmt.Sprint(cached), func(t *testing.T) {
			f := newCacheFixture(t, func(c *config.OpenFileCache) { c.Errors = cached })
			f.want(0, "a", missing)
			f.replace("a", "created")
			f.want(15, "a", want)
			f.want(30, "a", "created")
		})
	}
}

func TestOpenFileCacheDescriptorLimit(t *testing.T) {
	f := newCacheFixture(t, func(*config.OpenFileCache) {})
	f.caches.fdBudget.limit = 1
	for _, name := range []string{"a", "b", "a", "b"} {
		f.replace(name, name)
		f.want(0, name, name)
	}
	f.wantDescriptors(1)
}

// A location with disable_symlinks must not get a file that another location opened through a link.
func TestOpenFileCacheRespectsDisableSymlinks(t *testing.T) {
	f := newCacheFixture(t, func(*config.OpenFileCache) {})
	f.replace("a", "content")
	if err := os.Symlink("a", filepath.Join(f.dir, "link")); err != nil {
		t.Fatal(err)
	}
	f.want(0, "link", "content")
	strict := &config.Settings{Symlinks: config.SymlinkPolicy{Rule: config.SymlinksRefused}, OpenFileCache: *f.opener.cacheSettings}
	f.opener, _ = NewFileOpener(strict, &f.caches, variables())
	f.want(0, "link", "too many levels of symbolic links")
}

func TestOpenFileCacheConcurrentEviction(t *testing.T) {
	f := newCacheFixture(t, func(*config.OpenFileCache) {})
	var clients sync.WaitGroup
	for i := range 5 {
		f.replace(fmt.Sprint(i), fmt.Sprint(i))
	}
	for range 4 {
		clients.Go(func() {
			for i := range int64(500) {
				f.want(i, fmt.Sprint(i%5), fmt.Sprint(i%5))
			}
		})
	}
	clients.Wait()
}
