package upstream

// State is a peer's state as reported by the API.
type State uint8

// Peer states, from most to least usable.
const (
	StateUp        State = iota
	StateDraining        // accepts only requests bound to it
	StateUnavail         // disabled by max_fails
	StateChecking        // new, waiting for its first mandatory check
	StateUnhealthy       // failing its health checks
	StateDown            // disabled by configuration or admin state
)

// String returns the name of s in the API.
func (s State) String() string {
	switch s {
	case StateUp:
		return "up"
	case StateDraining:
		return "draining"
	case StateUnavail:
		return "unavail"
	case StateChecking:
		return "checking"
	case StateUnhealthy:
		return "unhealthy"
	}
	return "down"
}

// AdminState is a peer's administrative state. Only an operator sets it, at run time, and it overrides the server line.
type AdminState uint8

// Admin states. With AdminNone the server line applies.
const (
	AdminNone AdminState = iota
	AdminUp
	AdminDrain
	AdminDown
)

// Apply returns the down and drain flags of a server line as o overrides them.
func (o AdminState) Apply(down, drain bool) (bool, bool) {
	switch o {
	case AdminUp:
		return false, false
	case AdminDrain:
		return false, true
	case AdminDown:
		return true, drain
	}
	return down, drain
}

// HealthStatus is this node's conclusion from all health checks of a peer. The zero value means usable: a peer is
// assumed healthy until proven otherwise.
type HealthStatus uint8

// Health statuses.
const (
	HealthUsable HealthStatus = iota
	HealthChecking
	HealthUnhealthy
)

// StateInputs holds the independent inputs that determine a peer's State.
type StateInputs struct {
	Down, Drain bool         // from the server line
	Admin       AdminState   // from the operator
	Health      HealthStatus // from active health checks
	Unavail     bool         // from failed requests (max_fails)
}

// Combine computes a peer's state. If several states apply, the most restrictive wins. It has no side effects.
func Combine(f StateInputs) State {
	down, drain := f.Admin.Apply(f.Down, f.Drain)
	switch {
	case down:
		return StateDown
	case f.Health == HealthUnhealthy:
		return StateUnhealthy
	case f.Health == HealthChecking:
		return StateChecking
	case f.Unavail:
		return StateUnavail
	case drain:
		return StateDraining
	}
	return StateUp
}

// IsAdminUp reports whether the server line and admin state allow all requests to the peer, regardless of its health.
func (p *Peer) IsAdminUp() bool {
	f := p.inputs
	f.Health, f.Unavail = HealthUsable, false
	return Combine(f) == StateUp
}

// admission says which requests a peer accepts.
type admission uint8

const (
	admitAll   admission = iota
	admitBound           // only sticky requests bound to this peer
	admitNone
)

// admissionOf returns the admission of a peer in state s. StateUnavail does not affect it, because that state depends
// on the time and is checked at each pick.
func admissionOf(s State) admission {
	switch s {
	case StateUp, StateUnavail:
		return admitAll
	case StateDraining:
		return admitBound
	}
	return admitNone
}
