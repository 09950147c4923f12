package configcheck

import (
	"strings"
	"testing"
)

func TestVersionWithoutBlocksIsNamed(t *testing.T) {
	r := checkFiles(t, Options{OwnFile: "node.conf"}, map[string]string{"site.conf": ""})
	if len(r.Errors) != 1 || r.Errors[0].File != "site.conf" || strings.Contains(r.Errors[0].Message, "http {}") {
		t.Errorf("got %+v", r.Errors)
	}
}

func TestSuggestedLineKeepsTheDefaults(t *testing.T) {
	for text, line := range map[string]string{
		"proxy_cache_path /var/cache/weir keys_zone=a:1m;": "write /var/log/weir /var/cache/weir;",
		`access_log "/no/such logs/a.log";`:                `write /var/log/weir "/no/such logs";`,
		"server { listen 81; }":                            "ports 80 443 1024-65535 81;",
	} {
		files := map[string]string{"site.conf": "http { access_log /var/log/weir/a.log; server { listen 80; } " + text + " }"}
		expectFindings(t, checkFiles(t, Options{}, files).Errors, "site.conf:1: "+line)
		files["node.conf"] = "shared_config { " + line + " }"
		expectFindings(t, checkFiles(t, Options{OwnFile: "node.conf"}, files).Errors)
	}
}
