// Package errorlog writes the error log to files, stderr or syslog. Lines have nginx's prefix of time, level, process
// ID and connection number, or are JSON objects.
//
// An OutputSet holds the open outputs of one balancer by name, so that a file is opened and reopened only once even if
// several directives, an old and a new configuration, or an access log share it. A Logger is one `error_log` setting: a
// list of outputs, each with a minimum severity.
package errorlog

import (
	"fmt"

	"github.com/weir-lb/weir/internal/ascii"
)

// Level is a log severity. As in nginx, lower values are more severe.
type Level int

// The levels of `error_log`.
const (
	Emerg Level = iota + 1
	Alert
	Crit
	Error
	Warn
	Notice
	Info
	Debug
)

// String returns the level's name as used in the configuration and in log lines.
func (l Level) String() string {
	if Emerg <= l && l <= Debug {
		return [...]string{"emerg", "alert", "crit", "error", "warn", "notice", "info", "debug"}[l-Emerg]
	}
	return fmt.Sprintf("level(%d)", int(l))
}

// ParseLevel parses a case-insensitive level name. The error uses nginx's wording.
func ParseLevel(word string) (Level, error) {
	for l := Emerg; l <= Debug; l++ {
		if ascii.EqualFold(l.String(), word) {
			return l, nil
		}
	}
	return 0, fmt.Errorf("invalid log level %q", word)
}
