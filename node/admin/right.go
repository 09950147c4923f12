package admin

// Right is what an operation needs at an api location without roles.
type Right string

// The rights.
const (
	RightRead    Right = "read"    // any location with the api directive
	RightDetails Right = "details" // "api details=on": client addresses, request paths and key-value entries
	RightWrite   Right = "write"   // "api write=on": some changes, and the text of the shared configuration
	RightManage  Right = "manage"  // the other operations; no such location grants it
	RightLocal   Right = "local"   // process control, backups and private keys; no such location grants it
)

// Access says what an API location allows, so that a client need not find out from errors.
type Access struct {
	Write   bool `json:"write"`
	Details bool `json:"details"`
}
