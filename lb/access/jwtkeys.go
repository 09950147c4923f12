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
	"github.com/weir-lb/weir/lb/kept"
	"github.com/weir-lb/weir/lb/request"
	"github.com/weir-lb/weir/lb/token"
	"github.com/weir-lb/weir/lb/variable"
)

// keyRequest gets a set of keys by a subrequest (`auth_jwt_key_request`).
type keyRequest struct {
	path *variable.Text
	keep time.Duration // `auth_jwt_key_cache`

	mu     sync.Mutex
	byPath map[string]*keyReply
}

type keyReply struct {
	text  []byte
	keys  *token.Keys
	until time.Time
}

// mostKeySets is how many sets are kept: clients may have a part in their paths.
const mostKeySets = 100

// keys returns the set, which is asked for anew when its time is over.
func (q *keyRequest) keys(r *request.Request, path []byte) (*token.Keys, error) {
	q.mu.Lock()
	last := q.byPath[string(path)]
	q.mu.Unlock()
	if last != nil && time.Now().Before(last.until) {
		return last.keys, nil
	}
	var body collected
	uri, args, _ := bytes.Cut(path, []byte("?"))
	s := r.AnonymousSubrequest(uri, args, &body)
	switch {
	case s == nil:
		return nil, errors.New("subrequests lead to each other")
	case s.Reply.Status != 200:
		return nil, fmt.Errorf("%q answers %d", path, s.Reply.Status)
	}
	next := &keyReply{text: body.text, until: time.Now().Add(q.keep)}
	if last != nil && bytes.Equal(last.text, body.text) { // and so are the tokens that the set remembers
		next.keys = last.keys
	} else {
		var err error
		if next.keys, err = token.ParseKeys(body.text); err != nil {
			return nil, fmt.Errorf("%q: %w", path, err)
		}
		for _, err := range next.keys.Skipped {
			r.Logf(errorlog.Warn, "%q: %v", path, err)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.byPath) >= mostKeySets {
		clear(q.byPath)
	}
	q.byPath[string(path)] = next
	return next.keys, nil
}

// NewKeyFiles returns the cache of the files of auth_jwt_key_file. Keys that are skipped are reported to warn.
func NewKeyFiles(warn func(error)) *kept.Files[*token.Keys] {
	return kept.NewFiles(func(name string, text []byte) (*token.Keys, error) {
		keys, err := token.ParseKeys(text)
		if err != nil {
			return nil, err
		}
		for _, err := range keys.Skipped {
			warn(fmt.Errorf("%q: %w", name, err))
		}
		return keys, nil
	})
}

// collected is the body of a reply that is wanted in memory.
type collected struct {
	request.Nowhere
	text []byte
}

// mostKeys bounds it.
const mostKeys = 1 << 20

// Write implements request.Out.
func (c *collected) Write(p []byte) error {
	if len(c.text)+len(p) > mostKeys {
		return fmt.Errorf("the reply has more than %d bytes", mostKeys)
	}
	c.text = append(c.text, p...)
	return nil
}

// Offer implements request.Out.
func (c *collected) Offer(p []byte) (behind bool, err error) { return false, c.Write(p) }

// SendFile implements request.Out.
func (c *collected) SendFile(f *os.File, offset, n int64) error {
	text, err := io.ReadAll(io.NewSectionReader(f, offset, min(n, mostKeys+1)))
	if err != nil {
		return err
	}
	return c.Write(text)
}
