package buildinfo

import (
	"fmt"
	"slices"
)

// OldestPeer is the oldest release that works together with this one, as a node of its cluster or the other process of an upgrade.
const OldestPeer = "0.3.0"

// IsTooOld reports whether a version precedes OldestPeer. Text that is no version does not.
func IsTooOld(version string) bool {
	numbers := versionNumbers(version)
	return numbers != nil && slices.Compare(numbers, versionNumbers(OldestPeer)) < 0
}

func versionNumbers(version string) []int {
	var major, minor, patch int
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); err != nil {
		return nil
	}
	return []int{major, minor, patch}
}

// TooOldError returns the refusal of a peer that IsTooOld. peer is the subject of the sentence.
func TooOldError(peer string) error {
	return fmt.Errorf("%s is older than weir %s, so it cannot run beside this version, not even during an upgrade; "+
		"stop all nodes, install the same version on each, and start them", peer, OldestPeer)
}
