package release

import "testing"

func TestReleaseStoredAsPausedKeepsRunning(t *testing.T) {
	t.Parallel()
	const rest = `"state": "paused", "steps": [100], "step": 1, "log": [{}]`
	d, err := storedReleases.Decode([]byte(`{"releases": [{"id": "a", ` + rest + `}, {"id": "b", ` + rest + `}], "running_ids": ["a"]}`))
	if err != nil {
		t.Fatal(err)
	}
	if d.Releases[0].State != Running || d.Releases[1].State != Paused || d.RunningIDs != nil {
		t.Errorf("got the states %s and %s, and the IDs %v", d.Releases[0].State, d.Releases[1].State, d.RunningIDs)
	}
}
