package steerer

import "testing"

func FuzzFindCounter(f *testing.F) {
	const netstat = "IpExt: InNoRoutes\nIpExt: 3\nTcpExt: SyncookiesSent SyncookiesRecv\nTcpExt: 17 4\n"
	if got := findCounter(netstat, "SyncookiesSent"); got != "17" {
		f.Errorf("the count is %q", got)
	}
	f.Add(netstat)
	f.Fuzz(func(t *testing.T, text string) {
		if got := findCounter(text, "SyncookiesSent"); len(got) > len(text) {
			t.Errorf("the count is %q", got)
		}
	})
}
