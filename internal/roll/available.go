package roll

import "github.com/weir-lb/weir/internal/idle"

// isAvailable reports whether a server takes new clients on every node.
func isAvailable(s *idle.ServerUsage) bool {
	isEnabled := s.AdminState == "" || s.AdminState == "up"
	return isEnabled && len(s.Nodes) > 0 && len(nodesWithout(s, stateUp)) == 0
}

// servesClients reports whether any node sends a server requests.
func servesClients(s *idle.ServerUsage) bool {
	return len(nodesWith(s, stateUp)) > 0 || len(nodesWith(s, stateDraining)) > 0
}

// canSpare reports whether the upstream can do without a server. A backup server may be a maintenance page, so it stands in for a primary
// server only if the upstream has no second one.
func canSpare(u *idle.UpstreamUsage, s *idle.ServerUsage) bool {
	hasOtherPrimary := false
	hasAvailableBackup := false
	for i := range u.Servers {
		switch other := &u.Servers[i]; {
		case other == s || other.Removed:
		case other.Backup:
			hasAvailableBackup = hasAvailableBackup || isAvailable(other)
		case isAvailable(other):
			return true
		default:
			hasOtherPrimary = true
		}
	}
	if hasAvailableBackup && (s.Backup || !hasOtherPrimary) {
		return true
	}
	return !servesClients(s)
}
