package consensus

import (
	"log/slog"
	"strings"

	"github.com/hashicorp/go-hclog"
)

// raftLogger forwards hashicorp/raft's log output at debug level. That output is repetitive, and this package logs the
// important events itself.
type raftLogger struct {
	log *slog.Logger
}

func (w *raftLogger) logger() hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Name: "raft", Level: hclog.Warn, Output: w, DisableTime: true})
}

// Write logs one line.
func (w *raftLogger) Write(line []byte) (int, error) {
	w.log.Debug(strings.TrimSpace(string(line)))
	return len(line), nil
}
