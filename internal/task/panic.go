package task

import (
	"fmt"
	"path"
	"runtime"
	"strings"
)

// capturedPanic is the value of a panic and the stack on which it began.
type capturedPanic struct {
	value any
	stack string
}

// capturePanic adds the stack to a value that recover returned. The deferred function that recovered must call it.
func capturePanic(value any) *capturedPanic {
	if p, ok := value.(*capturedPanic); ok { // from Group.Wait
		return p
	}
	return &capturedPanic{value: value, stack: formatStack()}
}

// Error implements error, so that the original stack is printed even if nothing recovers the panic of Group.Wait.
func (p *capturedPanic) Error() string { return fmt.Sprintf("%v; stack: %s", p.value, p.stack) }

// formatStack returns the stack of the panic that capturePanic's caller has recovered, innermost call first. It is one
// short line, because the error log escapes newlines and truncates a message at 2 KB.
func formatStack() string {
	const skippedFrames = 4 // runtime.Callers, formatStack, capturePanic and the deferred function
	var callers [32]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(skippedFrames, callers[:])])
	var calls []string
	for {
		f, more := frames.Next()
		if !strings.HasPrefix(f.Function, "runtime.") {
			calls = append(calls, fmt.Sprintf("%s (%s:%d)", path.Base(f.Function), path.Base(f.File), f.Line))
		}
		if !more {
			return strings.Join(calls, " < ")
		}
	}
}
