package idle

import "time"

// Use is a process's use of a server that has had a request. Its fields are part of the formats between nodes and between processes.
type Use struct {
	InFlight int           `json:"in_flight,omitempty"`
	Age      time.Duration `json:"age,omitempty"` // the time since the last request ended; 0 while one is in flight
}

// Uses holds the use of an upstream's servers, by address. A server that has had no request is missing.
type Uses map[string]Use

// Add adds the use of an address by another process or through another server line.
func (uses Uses) Add(addr string, u Use) {
	if known, ok := uses[addr]; ok {
		u = Use{InFlight: known.InFlight + u.InFlight, Age: min(known.Age, u.Age)}
	}
	uses[addr] = u
}

// Status returns the status that follows from u alone.
func (u Use) Status() Status { return Status{InFlight: u.InFlight, IdleMS: u.Age.Milliseconds()} }
