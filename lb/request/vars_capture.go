package request

import (
	"strconv"

	"github.com/weir-lb/weir/lb/variable"
)

// SetCaptures implements variable.Capturer.
func (r *Request) SetCaptures(subject []byte, pairs []int) { r.Captures.Set(subject, pairs) }

// addCaptureVars registers $1 to $9, the groups of the last match.
func addCaptureVars(t *variable.Table) {
	for n := 1; n <= 9; n++ {
		addVar(t, strconv.Itoa(n), func(r *Request) ([]byte, bool) { return r.Captures.Group(n) })
	}
}
