package release

import "slices"

// restoreRunningStates converts a document of 0.3.0 or earlier, which stores a running release with UntilIdleMS as paused and lists it in
// RunningIDs.
func (d *releasesDocument) restoreRunningStates() {
	for _, r := range d.Releases {
		if r.State == Paused && slices.Contains(d.RunningIDs, r.ID) {
			r.State = Running
		}
	}
	d.RunningIDs = nil
}
