package config

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

// sampleArguments has arguments that differ from the default for each directive that the CGI protocols share with
// proxy_pass, by its name without the prefix.
func sampleArguments() map[string]string {
	samples := map[string]string{}
	for args, names := range map[string]string{
		"on": "bind_dynamic cache_background_update cache_lock cache_revalidate force_ranges " +
			"ignore_client_abort intercept_errors socket_keepalive ssl_server_name ssl_verify store",
		"off": "buffering cache_rfc pass_request_body pass_request_headers request_buffering ssl_session_reuse",
		"7": "cache_heuristic cache_lock_age cache_lock_timeout cache_max_range_offset cache_min_uses cache_valid " +
			"connect_timeout limit_rate next_upstream_timeout next_upstream_tries read_timeout send_timeout ssl_verify_depth",
		"$uri":         "allow_upstream bind cache cache_bypass cache_key cache_purge no_cache ssl_certificate ssl_certificate_key ssl_name",
		"Expires":      "hide_header ignore_headers pass_header ssl_ciphers ssl_crl ssl_password_file ssl_trusted_certificate temp_path",
		"8k":           "buffer_size max_temp_file_size",
		"4 8k":         "buffers",
		"POST":         "cache_methods",
		"http_503":     "cache_use_stale next_upstream",
		"all:r":        "store_access",
		"TLSv1.3":      "ssl_protocols",
		"Curves P-256": "ssl_conf_command",
	} {
		for name := range strings.FieldsSeq(names) {
			samples[name] = args
		}
	}
	return samples
}

// changedFields returns the paths of the fields that differ between two structs, with their values in b.
func changedFields(changed map[string]any, path string, a, b reflect.Value) map[string]any {
	switch {
	case a.Kind() == reflect.Struct:
		for i := range a.NumField() {
			changedFields(changed, path+"."+a.Type().Field(i).Name, a.Field(i), b.Field(i))
		}
	case !reflect.DeepEqual(a.Interface(), b.Interface()):
		changed[path] = b.Interface()
	}
	return changed
}

// TestCGIDirectivesMatchProxy checks that each shared directive, in each context, changes the settings of its own
// protocol as its proxy_ counterpart does, and leaves other blocks and protocols alone.
func TestCGIDirectivesMatchProxy(t *testing.T) {
	t.Parallel()
	passes := map[string]string{"proxy": "http://127.0.0.1:1", "fastcgi": "127.0.0.1:1", "uwsgi": "127.0.0.1:1", "scgi": "127.0.0.1:1"}
	families := []string{"proxy", "fastcgi", "uwsgi", "scgi"}
	// load returns the settings of one location per protocol inside the context, followed by those of a second server.
	load := func(context, directives string) (list []ProxySettings) {
		locations := ""
		for _, f := range families {
			locations += "location /" + f + " { " + f + "_cache_key a; " + f + "_pass " + passes[f] + "; } "
		}
		if strings.Contains(directives, "_cache_key") {
			locations = strings.ReplaceAll(locations, "_cache_key a", "_cache_min_uses 1")
		}
		at := map[string]string{context: directives}
		cfg, err := loadText("http { " + at["http"] + " server { " + at["server"] +
			" location / { " + locations + at["location"] + " } } server { listen 81; " + locations + "} }")
		if err != nil {
			t.Fatal(directives, err)
		}
		for _, l := range slices.Concat(cfg.HTTP.Servers[0].Locations[0].Locations, cfg.HTTP.Servers[1].Locations) {
			list = append(list, *l.UpstreamSettings())
		}
		return list
	}
	own := strings.Fields("pass param cache_path index split_path_info keep_conn catch_stderr modifier1 modifier2") // see lb/tests/upstreams/cgi_test.go
	samples := sampleArguments()
	base := load("", "")
	users := map[string][]string{}
	for _, d := range Directives() {
		if family, name, _ := strings.Cut(d.Name, "_"); d.State == Supported && slices.Contains(families[1:], family) && !slices.Contains(own, name) {
			users[name] = append(users[name], family)
		}
	}
	for name, list := range users {
		directives := ""
		for _, family := range append(list, "proxy") {
			directives += family + "_" + name + " " + samples[name] + ";"
		}
		for _, context := range []string{"http", "server", "location"} {
			got := load(context, directives)
			changes := func(i int) map[string]any {
				return changedFields(map[string]any{}, "", reflect.ValueOf(base[i]), reflect.ValueOf(got[i]))
			}
			for i := range got {
				family := families[i%4]
				want := changes(0)
				if len(want) == 0 {
					t.Fatalf("proxy_%s has no effect", name)
				}
				if (family != "proxy" && !slices.Contains(list, family)) || (i >= 4 && context != "http") {
					want = map[string]any{}
				}
				if !reflect.DeepEqual(changes(i), want) && (name != "cache_key" || len(want) > 0) {
					t.Errorf("%s_%s in %s, location %d: got changes %v, want %v", family, name, context, i, changes(i), want)
				}
			}
		}
	}
	for i, family := range families {
		for j, got := range load("http", family+"_read_timeout 7s;")[:4] {
			if changed := got.ReadTimeout != base[j].ReadTimeout; changed != (i == j) {
				t.Errorf("%s_read_timeout changes %s_pass: %v", family, families[j], changed)
			}
		}
	}
}

func TestCGICacheWithoutKey(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`http { fastcgi_cache_path /c keys_zone=c:1m; scgi_cache_path /unused keys_zone=unused:1m; fastcgi_temp_path /t;
		server { location / { fastcgi_cache c; fastcgi_pass 127.0.0.1:1; } } }`)
	if err != nil {
		t.Fatal(err)
	}
	if len(cfg.Warnings) != 1 || cfg.Warnings[0].Msg != `no "fastcgi_cache_key" for "fastcgi_cache"` {
		t.Errorf("got warnings %v", cfg.Warnings)
	}
	if paths := cfg.HTTP.CachePaths; len(paths) != 1 || paths[0].TempPath != "/t" {
		t.Errorf("got cache paths %+v, want only the used one, with its temporary directory", paths)
	}
}

func TestLastOfRepeatedDirectivesApplies(t *testing.T) {
	t.Parallel()
	cfg, err := loadText(`http { server { location / {
		fastcgi_split_path_info ^(a)(b)$; fastcgi_split_path_info ^(c)(d)$;
		modern_browser_value a; modern_browser_value modern; ancient_browser_value a; ancient_browser_value ancient; } } }`)
	if err != nil {
		t.Fatal(err)
	}
	l := cfg.HTTP.Servers[0].Locations[0]
	if got := l.FastCGIScript.SplitPathInfo.Pattern + " " + l.Browsers.ModernValue + " " + l.Browsers.AncientValue; got != "^(c)(d)$ modern ancient" {
		t.Error(got)
	}
}
