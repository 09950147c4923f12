package access

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/weir-lb/weir/lb/errorlog"
	"github.com/weir-lb/weir/lb/filecache"
	"github.com/weir-lb/weir/lb/jwt"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/variable"
)

// keyRequest fetches a key set with a subrequest (`auth_jwt_key_request`).
type keyRequest struct {
	path *variable.Template
	ttl  time.Duration // `auth_jwt_key_cache`

	mu     sync.Mutex
	byPath map[string]*cachedKeySet
}

type cachedKeySet struct {
	body    []byte
	keys    *jwt.KeySet
	expires time.Time
}

// maxKeySets limits the number of cached key sets, because clients may influence the paths.
const maxKeySets = 100

// fetchKeys returns the cached key set for path, fetching it again if it has expired.
func (q *keyRequest) fetchKeys(r *request.Request, path []byte) (*jwt.KeySet, error) {
	q.mu.Lock()
	last := q.byPath[string(path)]
	q.mu.Unlock()
	if last != nil && time.Now().Before(last.expires) {
		return last.keys, nil
	}
	var body bodyBuffer
	uri, args, _ := bytes.Cut(path, []byte("?"))
	s := r.AnonymousSubrequest(uri, args, &body)
	switch {
	case s == nil:
		return nil, errors.New("subrequests lead to each other")
	case s.Response.Status != 200:
		return nil, fmt.Errorf("%q answers %d", path, s.Response.Status)
	}
	next := &cachedKeySet{body: body.data, expires: time.Now().Add(q.ttl)}
	if last != nil && bytes.Equal(last.body, body.data) { // unchanged, so keep its cache of verified tokens
		next.keys = last.keys
	} else {
		var err error
		if next.keys, err = jwt.ParseKeySet(body.data); err != nil {
			return nil, fmt.Errorf("%q: %w", path, err)
		}
		for _, err := range next.keys.Skipped {
			r.Logf(errorlog.Warn, "%q: %v", path, err)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.byPath) >= maxKeySets {
		clear(q.byPath)
	}
	q.byPath[string(path)] = next
	return next.keys, nil
}

// NewKeyFiles returns the file cache for auth_jwt_key_file. Skipped keys are reported to warn.
func NewKeyFiles(warn func(error)) *filecache.Cache[*jwt.KeySet] {
	return filecache.NewCache(func(name string, text []byte) (*jwt.KeySet, error) {
		keys, err := jwt.ParseKeySet(text)
		if err != nil {
			return nil, err
		}
		for _, err := range keys.Skipped {
			warn(fmt.Errorf("%q: %w", name, err))
		}
		return keys, nil
	})
}

// bodyBuffer collects a response body in memory.
type bodyBuffer struct {
	request.DiscardWriter
	data []byte
}

// maxKeySetSize limits the size of a key set response, in bytes.
const maxKeySetSize = 1 << 20

// Write implements request.ResponseWriter.
func (c *bodyBuffer) Write(p []byte) error {
	if len(c.data)+len(p) > maxKeySetSize {
		return fmt.Errorf("the reply has more than %d bytes", maxKeySetSize)
	}
	c.data = append(c.data, p...)
	return nil
}

// TryWrite implements request.ResponseWriter.
func (c *bodyBuffer) TryWrite(p []byte) (pending bool, err error) { return false, c.Write(p) }

// SendFile implements request.ResponseWriter.
func (c *bodyBuffer) SendFile(f *os.File, offset, n int64) error {
	text, err := io.ReadAll(io.NewSectionReader(f, offset, min(n, maxKeySetSize+1)))
	if err != nil {
		return err
	}
	return c.Write(text)
}
