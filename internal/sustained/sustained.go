// Package sustained measures how long a condition has held without interruption.
package sustained

import "time"

// Condition is something that its user checks repeatedly. The zero value does not hold.
type Condition struct{ since time.Time }

// Update records whether the condition holds now, and returns for how long it has.
func (c *Condition) Update(holds bool) time.Duration {
	if !holds {
		c.since = time.Time{}
		return 0
	}
	if c.since.IsZero() {
		c.since = time.Now()
	}
	return time.Since(c.since)
}

// Holds returns the argument of the last Update.
func (c *Condition) Holds() bool { return !c.since.IsZero() }

// Since returns when the condition began to hold, or the zero time.
func (c *Condition) Since() time.Time { return c.since }
