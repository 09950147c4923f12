package wire

import (
	"errors"
	"syscall"
	"time"

	"github.com/weir-lb/weir/internal/retry"
)

const (
	// maxFDWait is how long a call is retried for lack of descriptors. It outlasts the time for which a new or slow client is
	// protected from being shed.
	maxFDWait = 1500 * time.Millisecond

	minFDRetryDelay = time.Millisecond
	maxFDRetryDelay = 16 * time.Millisecond
)

// RetryOutOfFDs calls open, and repeats it for a short time while it fails with EMFILE and shed reports that there are
// connections to close. Those take a moment to release their descriptors. shed may be nil.
func RetryOutOfFDs(shed func() bool, open func() error) error {
	err := open()
	if err == nil || shed == nil {
		return err
	}
	end := time.Now().Add(maxFDWait)
	backoff := retry.Backoff{Min: minFDRetryDelay, Max: maxFDRetryDelay}
	for delay := backoff.Min; errors.Is(err, syscall.EMFILE) && time.Now().Before(end) && shed(); {
		time.Sleep(delay)
		delay = backoff.Next(delay)
		err = open()
	}
	return err
}
