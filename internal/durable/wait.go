package durable

import (
	"errors"
	"time"

	"github.com/weir-lb/weir/internal/task"
)

// ErrTimeout means that an operation has not ended in time. It cannot be canceled, and may still take effect.
var ErrTimeout = errors.New("the disk does not respond")

// Run returns the result of f, or ErrTimeout. name is that of the task in which f runs.
func Run(tasks *task.Supervisor, name string, timeout time.Duration, f func() error) error {
	return Wait(Start(tasks, name, f), timeout)
}

// Start runs f in the background. The channel delivers its result, and is then closed.
func Start(tasks *task.Supervisor, name string, f func() error) <-chan error {
	result := make(chan error, 1)
	go func() {
		defer close(result)
		result <- tasks.Run(name, f)
	}()
	return result
}

// Wait returns what it receives from result, or ErrTimeout. It counts ticks rather than elapsed time, so that a paused process, as in
// a VM migration, sees one tick instead of a hung disk.
func Wait(result <-chan error, timeout time.Duration) error {
	const ticksPerTimeout = 10
	ticker := time.NewTicker(max(timeout/ticksPerTimeout, time.Nanosecond))
	defer ticker.Stop()
	for range ticksPerTimeout {
		select {
		case err := <-result:
			return err
		case <-ticker.C:
		}
	}
	return ErrTimeout
}
