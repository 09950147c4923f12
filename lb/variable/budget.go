package variable

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-lb/weir/lb/errorlog"
)

const (
	// MaxSize limits the total size of the values computed for one request or session.
	MaxSize = 8 << 20

	// bodyCopies is how many copies of an in-memory request body are allowed on top of MaxSize:
	// client_body_buffer_size may be larger than MaxSize.
	bodyCopies = 8

	// maxSteps limits the evaluations that one reference to a variable may cause. Volatile variables
	// are not cached, so a chain of them can take exponential time.
	maxSteps = 10000
)

var errTooLarge = fmt.Errorf("the values of variables exceed the limit of %d MB per request", MaxSize>>20)

// Budget bounds the evaluation of variables for one request, including its subrequests, and records whether an
// evaluation has failed. After a failure, values and match results are unreliable, so callers must check Failed before
// acting on them.
type Budget struct {
	// Size is the number of bytes reserved so far.
	Size int

	active      []string // the variables being evaluated, outermost first
	steps       int      // evaluations since the outermost one began
	volatile    int      // number of MarkVolatile calls
	failed      bool
	cycleLogged bool
}

// Reset prepares the budget for another request.
func (b *Budget) Reset() { *b = Budget{active: b.active[:0]} }

// Failed reports whether an evaluation could not finish.
func (b *Budget) Failed() bool { return b.failed }

// ClearFailure allows evaluation again, for the error page and the access log.
func (b *Budget) ClearFailure() { b.failed = false }

// MarkVolatile is called by a getter whose value may change during the request. Variables derived from it are then not cached.
func (b *Budget) MarkVolatile() { b.volatile++ }

// Fail logs err and marks the evaluation as failed. Only the first failure is logged.
func Fail(s Source, err error) {
	if b := s.Budget(); !b.failed {
		b.failed = true
		s.LogError(errorlog.Error, err.Error())
	}
}

// Reserve counts n bytes against the budget. If they do not fit, it fails the evaluation and returns false.
func Reserve(s Source, n int) bool {
	b := s.Budget()
	if size := b.Size + n; fits(s, size) {
		b.Size = size
		return true
	}
	return false
}

// fits reports whether a size is within the limit, and fails the evaluation if not.
func fits(s Source, size int) bool { return size <= MaxSize || fitsWithBody(s, size) }

// BodyHolder is a Source that may hold a request body in memory.
type BodyHolder interface{ BodyInMemory() int }

// fitsWithBody is the slow path of fits.
func fitsWithBody(s Source, size int) bool {
	if h, ok := s.(BodyHolder); ok && size <= MaxSize+bodyCopies*h.BodyInMemory() {
		return true
	}
	Fail(s, errTooLarge)
	return false
}

// Guard wraps the getter of a variable whose value depends on text from the configuration, and so possibly on
// itself. A reference that closes a cycle is logged and has no value.
func Guard(name string, get Getter) Getter {
	return func(s Source) ([]byte, bool) {
		b := s.Budget()
		if !b.enter(s, name) {
			return nil, false
		}
		value, found := get(s)
		b.active = b.active[:len(b.active)-1]
		if b.failed {
			return nil, false
		}
		return value, found
	}
}

// enter reports whether the variable may be evaluated, and if so marks it as active.
func (b *Budget) enter(s Source, name string) bool {
	if len(b.active) == 0 {
		b.steps = 0
	}
	b.steps++
	switch {
	case b.failed:
		return false
	case b.steps > maxSteps:
		Fail(s, errors.New(`too many nested variables while evaluating variable "`+b.active[0]+`"`))
		return false
	case slices.Contains(b.active, name):
		if !b.cycleLogged {
			b.cycleLogged = true
			s.LogError(errorlog.Error, `cycle while evaluating variable "`+name+`"`)
		}
		return false
	}
	b.active = append(b.active, name)
	return true
}
