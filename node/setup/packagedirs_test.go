package setup

import (
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
)

const logAndCacheDirs = "/var/log/weir /var/cache/weir"

// planFor returns a plan for a file that exists only in memory.
func planFor(file, dataDir string) *PendingFileChanges {
	return &PendingFileChanges{
		loadOptions:       config.Options{File: file},
		before:            &config.Config{File: file},
		clusterDirectives: [][]string{{"name", "shop"}, {"node", "a"}, {"data", dataDir}, {"secret", "s"}},
		addsSharedBlock:   true,
	}
}

func TestNewClusterMayWriteThePackageDirs(t *testing.T) {
	t.Parallel()
	existing := planFor(config.DefaultFile, "data")
	existing.oldText = []byte("shared_config {}")
	existing.addsSharedBlock = false
	for p, want := range map[*PendingFileChanges]string{
		planFor(config.DefaultFile, "data"):                 logAndCacheDirs,
		planFor(config.DefaultFile, "/var/cache/weir/data"): "/var/log/weir",
		planFor("/opt/weir.conf", "data"):                   "/var/log/weir",
		existing:                                            "/var/log/weir",
	} {
		if err := p.allowPackageDirs(); err != nil || strings.Join(p.Config.Shared.Write, " ") != want {
			t.Errorf("want %s: %v\n%s", want, err, p.newText)
		}
	}
}

func TestJoinNeedsNoConsentForThePackageDirs(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		file, member, withoutConsent string
		asks                         bool
	}{
		{config.DefaultFile, logAndCacheDirs, logAndCacheDirs, false},
		{config.DefaultFile, "/var/log/weir", "/var/log/weir", false},
		{config.DefaultFile, logAndCacheDirs + " /srv", "/var/log/weir", true},
		{"/opt/weir.conf", logAndCacheDirs, "/var/log/weir", true},
	} {
		j := &Join{PendingFileChanges: planFor(tc.file, "data")}
		if err := j.useMemberBlock(&survey{sharedBlock: [][]string{strings.Fields("write " + tc.member)}}); err != nil || (j.MemberBlock != "") != tc.asks {
			t.Fatalf("%+v: %q, %v", tc, j.MemberBlock, err)
		}
		if err := j.DeclineMemberBlock(); err != nil || strings.Join(j.Config.Shared.Write, " ") != tc.withoutConsent {
			t.Errorf("%+v: %v\n%s", tc, err, j.newText)
		}
	}
}
