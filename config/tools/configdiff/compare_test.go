package configdiff

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/config/includes"
)

func tryLoad(text string) (Input, error) {
	cfg, err := config.Load(config.Options{File: "/etc/weir/weir.conf", DefaultPort: 80, ReadFile: func(name string) ([]byte, error) {
		if standard, ok := includes.Standard(filepath.Base(name)); ok {
			return standard, nil
		}
		return []byte(text), nil
	}})
	return Input{Config: cfg, Dirs: []string{"/etc/weir/"}}, err
}

func load(t testing.TB, text string) Input {
	t.Helper()
	in, err := tryLoad(text)
	if err != nil {
		t.Fatal(err)
	}
	return in
}

// describe returns a line for each change in each location.
func describe(t testing.TB, before, after Input) string {
	t.Helper()
	report, err := Compare(t.Context(), before, after)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for _, g := range report.Groups {
		for _, c := range g.Changes {
			for _, l := range g.Locations {
				kind := strings.TrimSuffix(string(c.Category)+"/"+string(c.Effect), "/")
				fmt.Fprintf(&out, "%s %s %s: %s -> %s\n", l.Example, kind, c.Setting, c.Before, c.After)
			}
			if c.Detail != "" {
				fmt.Fprintln(&out, c.Detail)
			}
		}
		for _, l := range g.Locations {
			if m := l.Mapping; m != nil {
				fmt.Fprintf(&out, "%s %s: %s -> %s\n", m.Kind, m.Request, m.Before, m.After)
			}
		}
	}
	for _, l := range report.Ineffective {
		fmt.Fprintf(&out, "%s has no effect: %s\n", l.Location.Location, l.Reason)
	}
	return out.String()
}

func readSites(t testing.TB) string {
	text, err := os.ReadFile("testdata/sites.conf")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// edit applies replacements of the form "OLD => NEW", which " && " separates.
func edit(t *testing.T, text, edits string) string {
	t.Helper()
	for e := range strings.SplitSeq(edits, " && ") {
		old, replacement, _ := strings.Cut(e, " =>")
		if !strings.Contains(text, old) {
			t.Fatalf("the file lacks %q", old)
		}
		text = strings.ReplaceAll(text, old, strings.TrimPrefix(replacement, " "))
	}
	return text
}

func TestEditsAreShown(t *testing.T) {
	t.Parallel()
	sites := readSites(t)
	before := load(t, sites)
	cases, err := os.ReadFile("testdata/edits.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, lines := range strings.Split(strings.TrimSuffix(string(cases), "\n"), "\n\n")[1:] {
		edits, want, _ := strings.Cut(lines, "\n")
		edits = strings.ReplaceAll(edits, `\n`, "\n")
		got := "^" + describe(t, before, load(t, edit(t, sites, edits)))
		if !strings.Contains(got, want) || strings.Contains(got, "swordfish") || strings.Contains(got, "marlin") {
			t.Errorf("%s\nwant %s\n%.900s", edits, want, got)
		}
	}
}

func TestHarmlessEditsAreNotShown(t *testing.T) {
	t.Parallel()
	sites := readSites(t)
	before := load(t, sites)
	for _, edits := range []string{
		`upstream shop => upstream store && //shop => //store && default shop => default store`,
		`beta { => next { && //beta => //next && 1 beta => 1 next`,
		`upstream db => upstream pg && pass db => pass pg`,
		`=login => =signin && =search => =find && conns => c && pages => p`,
		`$cors => $allowed && $outsider => ${External} && geo ${External} => geo $external && if (${External}) => if ($external)`,
		`$pool => $group`,
		`upstream shop { => upstream shop { unavailable_status 502; && gzip on; => gzip on; userid_name uid; brotli_window 64k;`,
		`@fallback => @app`,
		` main =>  standard`,
		`20m => 20480k && 1h => 60m && 30d => 720h && rate=5r/s => rate=300r/m && 10.0.0.5 => 10.0.0.5:80`,
		"\n => # comment\r\n && events => \ufeffevents",
		`X-Frame-Options => x-frame-options && $scheme => ${scheme}`,
		`server 10.0.0.1:8080; server 10.0.0.2:8080; => server 10.0.0.2:8080; server 10.0.0.1:8080 weight=1;`,
		`location /admin/ { allow 10.0.0.0/8; deny all; } => && index index.php; => index index.php; location /admin/ { allow 10.0.0.0/8; deny all; }`,
		`/admin/ { allow 10.0.0.0/8; => /admin/ { allow 10.128.0.0/9; allow 10.0.0.0/9;`,
		`js|css|png => png|js|css`,
		`root /srv/app; => && @fallback; => @fallback; root /srv/app; && 30d; => 30d; root /srv/app; && permanent; => permanent; root /srv/app;`,
		`proxy_cache pages; => proxy_cache pages; proxy_read_timeout 60s; proxy_redirect default; proxy_http_version 1.1;`,
		`gzip on; => gzip on; limit_req_status 503; limit_rate 0; auth_basic off; satisfy all; expires off; proxy_set_header Connection "";`,
		`return 444; => return 444; add_header A b; client_max_body_size 1k;`,
		`ssl_verify_client on; => && gzip on; => gzip on; ssl_verify_client on;`,
		`auth_basic_user_file users; => && gzip on; => gzip on; auth_basic_user_file users;`,
		`location /old { => location /same/ { try_files $uri @fallback; } location /old {`,
		`server { listen 80 default_server; server_name _; return 444; } => && }
stream { => server { listen 80 default_server; return 444; } } stream {`,
	} {
		if got := describe(t, before, load(t, edit(t, sites, edits))); got != "" {
			t.Errorf("%s\n%.900s", edits, got)
		}
	}
}

func TestServersWithoutAnExampleAreCompared(t *testing.T) {
	const text = "http { server { } server { location / { deny all; } } }"
	got := describe(t, load(t, text), load(t, edit(t, text, "deny all; =>")))
	if !strings.HasPrefix(got, " access/opens allow/deny") {
		t.Error(got)
	}
}

func TestCompareStopsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	sites := load(t, readSites(t))
	if _, err := Compare(ctx, sites, sites); err == nil {
		t.Error("no error")
	}
}

// manySites returns sites that differ in their names, locations and settings.
func manySites(n int, inHTTP, inServers string) string {
	var out strings.Builder
	out.WriteString("http { include mime.types; " + inHTTP + "\n")
	for i := range n {
		out.WriteString(strings.ReplaceAll(`upstream u# { server 10.0.0.1:1#; }
			server { listen 80; server_name s#.test; root /srv/#; access_log /var/log/#.log; `+inServers+`
				location / { try_files $uri /index.php; }
				location /admin#/ { deny all; }
				location /api#/ { proxy_pass http://u#; proxy_set_header Host $host; proxy_set_header X-Token t#secret; }
				location ~* \.(js|css|png)$ { expires 30d; }
				location ~ ^/user#/(\d+)$ { proxy_pass http://u#; }
				location ~ \.php$ { include fastcgi_params; fastcgi_pass unix:/run/#.sock; } }
			`, "#", fmt.Sprint(i)))
	}
	return out.String() + "}"
}

func TestEqualChangesAreGrouped(t *testing.T) {
	r, err := Compare(t.Context(), load(t, manySites(20, "", "")), load(t, manySites(20, "add_header A b;", "")))
	if err != nil || len(r.Groups) != 1 || len(r.Groups[0].Locations) != 20*6 {
		t.Errorf("%v, %v", r, err)
	}
}

func BenchmarkThousandSites(b *testing.B) {
	before := load(b, manySites(1000, "", ""))
	for name, text := range map[string]string{
		"header":   manySites(1000, "add_header A b;", ""),
		"shadowed": manySites(1000, "", `location ~ \.php { deny all; }`),
		"rewrite":  manySites(1000, "", `rewrite ^/(.*)\.txt$ /$1 last;`),
		"location": manySites(1000, "", `location ~ /\.(?!well-known) { deny all; }`),
	} {
		after := load(b, text)
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, err := Compare(b.Context(), before, after); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
