package capability

// VersionState says how a node's configuration relates to the cluster's shared configuration.
type VersionState int

// Values of VersionState.
const (
	VersionCommitted VersionState = iota // the node runs the current version, or uses no shared configuration
	VersionChanging                      // the node is starting, is activating a version, or runs one that may be rolled back
	VersionMissing                       // the node cannot load the version that is assigned to it, or is a witness
)
