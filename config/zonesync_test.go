package config

import (
	"strings"
	"testing"
)

func TestZoneSync(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]bool{"z 64k sync": true, "z sync": true, "z 64k": false, "sync": false, "sync 64k": false} {
		cfg, err := loadText("stream { limit_conn_zone $remote_addr zone=c:32k sync; upstream app { zone " + args + "; } }")
		if err != nil || cfg.Upstreams()[0].ZoneSync != want {
			t.Errorf("zone %s: %v, want sync: %v", args, err, want)
		}
	}
	for args, want := range map[string]string{"z 64k synced": `invalid parameter "synced"`, "z sync sync": `invalid zone size "sync"`} {
		if _, err := loadText("http { upstream app { zone " + args + "; } }"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("zone %s: got %v, want %s", args, err, want)
		}
	}
}
