package harness

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/cluster-test/network"
	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/examples/app"
	"github.com/weir-lb/weir/examples/selfsigned"
)

// CodeBlock is a fenced code block with the text before it.
type CodeBlock struct {
	Before, Language, Text string
	WantOutput             string // for an sh block
}

// CodeBlocks returns the blocks under a heading and its subheadings, or those of the whole page if heading is empty.
func CodeBlocks(t *testing.T, page, heading string) []CodeBlock {
	t.Helper()
	file, err := os.ReadFile(filepath.Join(RepoRoot, page))
	if err != nil {
		t.Fatal(err)
	}
	text := string(file)
	if heading != "" {
		_, below, found := strings.Cut(text, "\n"+heading+"\n")
		if !found {
			t.Fatalf("%s has no heading %q", page, heading)
		}
		level, _, _ := strings.Cut(heading, " ")
		text, _, _ = strings.Cut(below, "\n"+level+" ")
	}
	var all []CodeBlock
	end := 0
	for _, at := range regexp.MustCompile("(?ms)^```([a-z]*)\n(.*?)^```$").FindAllStringSubmatchIndex(text, -1) {
		b := CodeBlock{Before: strings.TrimSpace(text[end:at[0]]), Language: text[at[2]:at[3]], Text: text[at[4]:at[5]]}
		end = at[1]
		if b.Before == "" && b.Language == "" && len(all) > 0 {
			all[len(all)-1].WantOutput = b.Text
			continue
		}
		all = append(all, b)
	}
	if len(all) == 0 {
		t.Fatalf("%s %s: no blocks", page, heading)
	}
	return all
}

// WriteGuide writes an example to dir, with a main file that includes it and a certificate at the path it names.
func WriteGuide(t *testing.T, dir, file string) (main string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(RepoRoot, "examples", file))
	if err != nil {
		t.Fatal(err)
	}
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "example.com")
	if err != nil {
		t.Fatal(err)
	}
	if err := pair.Write(dir, "guide"); err != nil {
		t.Fatal(err)
	}
	place := strings.NewReplacer("/etc/nginx/ssl/certificate-name", dir+"/guide.crt", "/etc/nginx/ssl/private-key", dir+"/guide.key",
		"/tmp/NGINX_cache/", dir+"/cache/", "listen 80;", "listen 127.0.0.1:18080;", "listen 443 ", "listen 127.0.0.1:18443 ")
	for name, content := range map[string]string{
		file:        place.Replace(string(text)),
		"main.conf": "error_log error.log;\npid weir.pid;\nevents {}\nhttp {\n    access_log access.log;\n    include " + file + ";\n}\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "main.conf")
}

// StartGuideExample runs the first configuration under a heading of a guide, or of the whole page if heading is empty.
// replacements are pairs of old and new text.
func StartGuideExample(t *testing.T, guide, heading string, replacements ...string) *Weir {
	t.Helper()
	conf := CodeBlocks(t, "docs/guides/"+guide, heading)[0].Text
	return StartWeir(t, strings.NewReplacer(append(replacements, "listen 80;", "listen LISTEN;")...).Replace(conf))
}

// StartGuideBackend starts a backend that responds with its name and the request URI, or at /headers with the proxy headers. While
// *status is not 0, it responds with that status instead.
func StartGuideBackend(t *testing.T, name string) (addr string, status *atomic.Int32) {
	t.Helper()
	status = new(atomic.Int32)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Powered-By", "Express")
		switch {
		case status.Load() != 0:
			w.WriteHeader(int(status.Load()))
		case r.URL.Path == "/health":
			fmt.Fprint(w, "ok")
		case r.URL.Path == "/headers":
			fmt.Fprint(w, r.Host, " ", r.Header["X-Forwarded-For"], r.Header["X-Forwarded-Proto"], r.Header["Upgrade"], r.Header["Connection"])
		default:
			fmt.Fprint(w, name, r.RequestURI)
		}
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String(), status
}

// WriteGuideCert writes guide.crt and guide.key to dir.
func WriteGuideCert(t *testing.T, dir string) {
	t.Helper()
	pair, err := selfsigned.Generate(selfsigned.ECDSA, "example.com", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	if err := pair.Write(dir, "guide"); err != nil {
		t.Fatal(err)
	}
}

// LoadConfig parses a configuration snippet. Directives for the http context are wrapped in an http block; a cluster
// block stays at the top level.
func LoadConfig(text string) (*config.Config, error) {
	switch {
	case strings.Contains(text, "\nshared_config {"): // a complete file that needs no http block
	case strings.HasPrefix(text, "cluster {"):
		if !strings.Contains(text, "http {") {
			text += "http { server { listen 80; } }\n"
		}
	case strings.Contains(text, "stream {"):
	case regexp.MustCompile(`(?m)^(notify|local_check) `).MatchString(text) && !strings.Contains(text, "http {"):
		text += "http { server { listen 80; } }\n"
	case !strings.Contains(text, "http {"):
		text = "events {}\nhttp {\n" + text + "\n}\n"
		if !strings.Contains(text, "server {") {
			text = strings.Replace(text, "http {", "http { server { listen 80; }", 1)
		}
	}
	return config.Load(config.Options{
		File: "/etc/weir/weir.conf",
		ReadFile: func(name string) ([]byte, error) {
			if name != "/etc/weir/weir.conf" {
				return os.ReadFile(filepath.Join(RepoRoot, "config/includes/params", strings.TrimPrefix(name, "/etc/weir/")))
			}
			return []byte(text), nil
		},
	})
}

// StartGuideBackends starts the two backends that the guides assume, on hosts of a network with their addresses.
func StartGuideBackends(t *testing.T, net *network.Network) {
	t.Helper()
	for i := range 2 {
		host := net.Host(fmt.Sprint("app", i+1), fmt.Sprint("192.168.33.", 11+i))
		l, err := host.Listen("tcp", ":8080")
		if err != nil {
			t.Fatal(err)
		}
		server := http.Server{Handler: app.New(host.Name)}
		go server.Serve(l) //nolint:errcheck // it ends with the test
		t.Cleanup(func() { server.Close() })
	}
}
