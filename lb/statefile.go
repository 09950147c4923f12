package lb

import (
	"bytes"
	"fmt"
	"path/filepath"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/durable"
	"github.com/weir-lb/weir/internal/errno"
	"github.com/weir-lb/weir/internal/host"
	"github.com/weir-lb/weir/internal/task"
	"github.com/weir-lb/weir/lb/upstream"
)

// stateFile is the file named by the `state` directive. It persists an upstream's servers as changed at run time.
type stateFile struct {
	host host.Host
	path string

	mu               task.SlowMutex
	lastSavedContent []byte
	needsRewrite     bool // write the state file even if the servers are unchanged, since another process may have rewritten it
}

// newStateFile returns an upstream's state file, or nil if it has none. The file need not exist yet, but its directory
// must.
func newStateFile(h host.Host, u *config.Upstream) (*stateFile, error) {
	if u.State == "" {
		return nil, nil
	}
	if _, err := h.Stat(filepath.Dir(u.State)); err != nil {
		return nil, fmt.Errorf("open() %q failed (%s)", u.State, errno.Text(err))
	}
	s := &stateFile{host: h, path: u.State}
	for i := range u.Servers {
		line := u.Servers[i].Line()
		s.lastSavedContent = config.AppendServerLine(s.lastSavedContent, &line)
	}
	return s, nil
}

// save atomically replaces the file if its servers differ from lines.
func (s *stateFile) save(lines []upstream.Server) error {
	var text []byte
	for i := range lines {
		line := lines[i].ConfigLine()
		text = config.AppendServerLine(text, &line)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if bytes.Equal(text, s.lastSavedContent) && !s.needsRewrite {
		return nil
	}
	if err := durable.WriteFile(s.host, s.path, text, 0o644); err != nil {
		return fmt.Errorf("write upstream state file: %w", err)
	}
	s.lastSavedContent = text
	s.needsRewrite = false
	return nil
}

// invalidate makes the next save write the file.
func (s *stateFile) invalidate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.needsRewrite = true
}
