package localcheck

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weir-lb/weir/config"
)

// maxReportedOutput is how many bytes from the end of a program's output a problem includes.
const maxReportedOutput = 200

// check is one local_check directive. Service.mu guards its fields.
type check struct {
	conf *config.LocalCheck
	name string
	stop context.CancelFunc // nil unless a goroutine runs the check
	state
}

// state is what a check keeps across reloads and upgrades.
type state struct {
	IsFailing bool `json:"failing,omitempty"`
	// IsUntested means that the next result decides alone.
	IsUntested bool          `json:"untested,omitempty"`
	Streak     int           `json:"streak,omitempty"` // the results in a row that contradict IsFailing
	Cause      string        `json:"cause,omitempty"`  // of the last failed run
	Duration   time.Duration `json:"duration,omitempty"`
	Failures   uint64        `json:"failures,omitempty"` // all failed runs
}

// record counts a run, which has failed if there is a cause. It reports whether IsFailing has changed.
func (c *check) record(cause string) (hasChanged bool) {
	hasFailed := cause != ""
	needed := c.conf.Passes
	if hasFailed {
		needed = c.conf.Fails
		c.Cause = cause
		c.Failures++
	}
	c.Streak++
	hasChanged = hasFailed != c.IsFailing && (c.IsUntested || c.Streak >= needed)
	if hasChanged {
		c.IsFailing = hasFailed
	}
	if hasFailed == c.IsFailing {
		c.Streak = 0
	}
	c.IsUntested = false
	return hasChanged
}

// isAwaited reports whether a starting node has no result yet.
func (c *check) isAwaited() bool { return c.IsUntested && !c.IsFailing }

func (c *check) String() string { return fmt.Sprintf("local check %q in %s", c.name, c.conf.Pos) }

// describeFailure returns the error of a run, with the end of its output in quotes.
func describeFailure(err error, output string) string {
	if output == "" {
		return err.Error()
	}
	return fmt.Sprintf("%v: %q", err, strings.ToValidUTF8(output[max(0, len(output)-maxReportedOutput):], ""))
}

// uniqueName returns the file name of a program, with a number if an earlier check has that name. Arguments may be secret, so they are
// not part of it.
func uniqueName(path string, earlier []*check) string {
	base := strings.ToValidUTF8(filepath.Base(path), "?")
	name := base
	for i := 2; slices.ContainsFunc(earlier, func(c *check) bool { return c.name == name }); i++ {
		name = fmt.Sprintf("%s-%d", base, i)
	}
	return name
}
