package traffic

import (
	"bufio"
	"bytes"
	"crypto/md5"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// phpGuideExample returns the nth code block under a heading of the guide.
func phpGuideExample(t *testing.T, heading string, n int) string {
	t.Helper()
	return harness.CodeBlocks(t, "docs/guides/php-python.md", heading)[n].Text
}

const fpmSocket = "/run/php/php-fpm.sock"

// TestDokuWiki uses Debian's DokuWiki through the guide's first configuration.
func TestDokuWiki(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	program.Require(t, "dokuwiki-addsite")
	dir := t.TempDir()
	socket := socketPath(t)
	files := map[string]string{
		"prepend.php": "<?php define('DOKU_CONF', '" + dir + "/conf/');",
		"conf/local.php": "<?php $conf = ['savedir' => '" + dir +
			"/data', 'useacl' => 1, 'userewrite' => 2, 'updatecheck' => 0, 'dnslookups' => 0] + $conf;",
		"conf/acl.auth.php":   "* @ALL 0\n* @user 16\n",
		"conf/users.auth.php": fmt.Sprintf("ada:%x:Ada Lovelace:ada@example.com:user\n", md5.Sum([]byte("secret"))),
	}
	for name := range strings.FieldsSeq("attic cache index locks log media media_attic media_meta meta pages tmp") {
		files["data/"+name+"/.keep"] = ""
	}
	harness.WriteTree(t, dir, files)
	startPHP(t, socket, "php_admin_value[auto_prepend_file] = "+dir+"/prepend.php")
	s := startWebServer(t, "weir", phpGuideExample(t, "", 0), fpmSocket, socket, "/srv/www", "/usr/share/dokuwiki")

	const form = "application/x-www-form-urlencoded"
	s.expect(200, "Permission Denied", "GET", "/doku.php/notes:first", nil)
	s.expect(403, "password was wrong", "POST", "/doku.php/start", strings.NewReader("do=login&u=ada&p=guess"), "Content-Type", form)
	s.expect(200, "Ada Lovelace", "POST", "/doku.php/start", strings.NewReader("do=login&u=ada&p=secret"), "Content-Type", form)

	// The page name is in PATH_INFO.
	_, editor := s.expect(200, "<title>", "GET", "/doku.php/notes:first?do=edit", nil)
	token := regexp.MustCompile(`name="sectok" value="(\w+)"`).FindStringSubmatch(editor)
	if token == nil {
		t.Fatalf("the editor has no security token:\n%s", editor)
	}
	edit := url.Values{"sectok": {token[1]}, "wikitext": {"Grüße from **weir**"}, "do[save]": {"1"}}
	s.expect(200, "Grüße from <strong>weir</strong>", "POST", "/doku.php/notes:first", strings.NewReader(edit.Encode()), "Content-Type", form)
	if _, err := os.Stat(filepath.Join(dir, "data/pages/notes/first.txt")); err != nil {
		t.Errorf("the page was not saved under the name in PATH_INFO: %v", err)
	}

	content := make([]byte, 1_500_000)
	rand.Read(content)
	var upload bytes.Buffer
	parts := multipart.NewWriter(&upload)
	file, _ := parts.CreateFormFile("upload", "data.zip") // writing to a buffer never fails
	file.Write(content)
	parts.Close()
	s.expect(200, "data.zip", "POST", "/lib/exe/mediamanager.php?ns=notes&sectok="+token[1], &upload, "Content-Type", parts.FormDataContentType())
	const download = "/lib/exe/fetch.php/notes:data.zip"
	s.expect(200, string(content), "GET", download, nil)
	s.expect(206, string(content[1000:2000]), "GET", download, nil, "Range", "bytes=1000-1999")

	s.expect(200, "PNG", "GET", "/lib/images/error.png", nil)
	s.expect(404, "404 Not Found", "GET", "/lib/images/error.png/x.php", nil)
	s.expect(403, "403 Forbidden", "GET", "/.htaccess.dist", nil)
	s.expect(200, "<title>Log In", "GET", "/doku.php/start?do=logout&sectok="+token[1], nil)
	s.expect(403, "", "GET", download, nil)
}

// TestPHPStreaming checks that flushed output reaches the client while the script is still running.
func TestPHPStreaming(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	root := t.TempDir()
	socket := socketPath(t)
	harness.WriteTree(t, root, map[string]string{"index.php": phpTestdata(t, "stream.php")})
	startPHP(t, socket)
	s := startWebServer(t, "weir", phpGuideExample(t, "", 0), fpmSocket, socket, "/srv/www", root)
	resp, err := s.client.Get(s.url + "/events")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	events := bufio.NewReader(resp.Body)
	if line, err := events.ReadString('\n'); line != "data: first\n" {
		t.Fatalf("first line = %q, %v", line, err)
	}
	harness.WriteTree(t, root, map[string]string{"continue": ""})
	if rest, err := io.ReadAll(events); string(rest) != "\ndata: second\n\n" || err != nil {
		t.Errorf("rest of the stream = %q, %v", rest, err)
	}
}

// TestPHPPoolFailure kills one of the guide's two pools under load, while it has requests in flight.
func TestPHPPoolFailure(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for _, keepConn := range []string{"on", "off"} {
		t.Run("fastcgi_keep_conn "+keepConn, func(t *testing.T) {
			root := t.TempDir()
			a := harness.FreeAddress(t)
			b := harness.FreeAddress(t)
			harness.WriteTree(t, root, map[string]string{"index.php": phpTestdata(t, "pool.php")})
			ping := phpGuideExample(t, "## Load balancing and health checks", 1)
			victim := startPHP(t, a, "env[POOL] = a", ping)
			startPHP(t, b, "env[POOL] = b", ping)
			s := startWebServer(t, "weir", phpGuideExample(t, "## Load balancing and health checks", 0), "192.168.33.11:9000", a, "192.168.33.12:9000", b,
				"/srv/www", root, "fastcgi_keep_conn on", "fastcgi_keep_conn "+keepConn, "interval=5s", "interval=200ms")

			var fromA, fromB atomic.Int64
			var done atomic.Bool
			var clients sync.WaitGroup
			defer clients.Wait()
			defer done.Store(true)
			const numClients = 6
			for i := range numClients {
				method := "GET"
				body := ""
				if i%2 == 1 {
					method = "PUT"
					body = strings.Repeat("x", 20_000*i)
				}
				clients.Go(func() {
					for !done.Load() {
						switch _, got, err := s.send(method, "/", strings.NewReader(body)); {
						case err == nil && got == "a"+body:
							fromA.Add(1)
						case err == nil && got == "b"+body:
							fromB.Add(1)
						default:
							t.Errorf("%s was lost: %.200q, %v", method, got, err)
							return
						}
					}
				})
			}
			await := func(what string, ok func() bool) {
				t.Helper()
				err := harness.WaitFor(t.Context(), func() error {
					if t.Failed() || ok() {
						return nil
					}
					return errors.New("still waiting for " + what)
				})
				if err != nil {
					t.Fatal(err)
				}
			}
			await("responses from both pools", func() bool { return fromA.Load() > 100 && fromB.Load() > 100 })
			harness.WriteTree(t, root, map[string]string{"freeze": ""})
			await("every client's request to hang in pool a", func() bool { // a response that has begun could not be retried
				frozen, _ := os.ReadFile(filepath.Join(root, "frozen")) // missing until the first request hangs
				return len(frozen) >= numClients
			})
			killWithWorkers(victim)
			before := fromB.Load()
			await("responses after the failure", func() bool { return fromB.Load() > before+500 })

			if err := os.Remove(filepath.Join(root, "freeze")); err != nil {
				t.Fatal(err)
			}
			before = fromA.Load()
			startPHP(t, a, "env[POOL] = a", ping)
			await("responses from the restarted pool", func() bool { return fromA.Load() > before })
		})
	}
}

// TestPHPGuideCache runs the guide's page cache.
func TestPHPGuideCache(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	root := t.TempDir()
	socket := socketPath(t)
	harness.WriteTree(t, root, map[string]string{"index.php": phpTestdata(t, "echo.php")})
	startPHP(t, socket)
	s := startWebServer(t, "weir", phpGuideExample(t, "## Cache PHP pages", 0), fpmSocket, socket, "/srv/www", root)
	for i, c := range []struct{ target, cookie, want string }{
		{"/a", "PHPSESSID=1", "BYPASS"}, {"/a", "", "MISS"}, {"/a", "", "HIT"}, {"/b", "", "MISS"}, {"/a", "wordpress_logged_in_1=1", "BYPASS"},
	} {
		resp, _ := s.expect(200, "[REQUEST_URI] => "+c.target, "GET", c.target, nil, "Cookie", c.cookie)
		if got := resp.Header.Get("X-Cache-Status"); got != c.want {
			t.Errorf("request %d: cache status = %q, want %q", i, got, c.want)
		}
	}
}

// TestPythonGuide serves the guide's WSGI application with uWSGI, over the uwsgi protocol and over SCGI.
func TestPythonGuide(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	uwsgi := program.Require(t, "uwsgi_python3")
	const heading = "## Python with uWSGI"
	for _, protocol := range []string{"uwsgi", "scgi"} {
		t.Run(protocol, func(t *testing.T) {
			dir := t.TempDir()
			addr := harness.FreeAddress(t)
			harness.WriteTree(t, dir, map[string]string{"app.py": phpGuideExample(t, heading, 0)})
			command := strings.NewReplacer("127.0.0.1:3031", addr, "app.py", dir+"/app.py",
				"--uwsgi-", "--"+protocol+"-").Replace(phpGuideExample(t, heading, 1))
			startDaemon(t, addr, uwsgi, strings.Fields(command)[1:]...)
			conf := phpGuideExample(t, heading, 2)
			if protocol == "scgi" {
				conf = phpGuideExample(t, "## SCGI", 0)
			}
			s := startWebServer(t, "weir", conf, "127.0.0.1:3031", addr)
			s.expect(200, "GET /a b with 0 bytes from 127.0.0.1\n", "GET", "/a%20b?c", nil)
			body := strings.Repeat("x", 900_000)
			s.expect(200, "POST / with 900000 bytes", "POST", "/", strings.NewReader(body))
			s.expect(200, "PUT / with 900000 bytes", "PUT", "/", io.MultiReader(strings.NewReader(body))) // chunked
			s.expect(200, "", "HEAD", "/", nil)
		})
	}
}

// phpApplications returns the files of each application in testdata/php, and requests for it as "METHOD TARGET [HEADER:VALUE] -> STATUS [SCRIPT [PATH_INFO]]".
func phpApplications() map[string]struct{ files, requests string } {
	return map[string]struct{ files, requests string }{
		"wordpress": {"index.php wp-login.php wp-admin/index.php wp-admin/post.php wp-content/uploads/a.php wp-content/a.css robots.txt .htaccess", `
			GET / -> 200 /index.php
			GET /2024/hello/ -> 200 /index.php
			GET /2024/hello/ -> 200 /index.php
			HEAD /?p=1 -> 200 /index.php
			GET /2024/hello/ Cookie:wordpress_logged_in_1=ada -> 200 /index.php
			GET /%C3%A4%20b/?s=a%26b -> 200 /index.php
			GET /gone/?status=404 -> 404 /index.php
			POST /wp-login.php?login&location=/wp-admin/ -> 302 /wp-login.php
			GET /wp-admin -> 301
			GET /wp-admin/ -> 200 /wp-admin/index.php
			GET /blog/wp-admin -> 301
			POST /blog/wp-admin/post.php?post=1 -> 200 /wp-admin/post.php
			GET /index.php/2024/hello/ -> 200 /index.php
			GET /wp-content/a.css -> 200
			GET /wp-content/uploads/a.php -> 403
			GET /missing.php -> 404
			GET /.htaccess -> 403
			GET /favicon.ico -> 404`},
		"laravel": {"index.php app.css robots.txt .env .well-known/a.txt", `
			GET / -> 200 /index.php
			GET /users/1?page=2 Authorization:Bearer=1 -> 200 /index.php
			POST /login?login&location=/home -> 302 /index.php
			PATCH /api/users/1?status=422 -> 422 /index.php
			DELETE /api/users/1?status=204 -> 204 /index.php
			OPTIONS /api/users -> 200 /index.php
			GET /index.php/users -> 200 /index.php
			GET /favicon.ico -> 404 /index.php
			GET /app.css -> 200
			GET /.env -> 403
			GET /.well-known/a.txt -> 200`},
		"nextcloud": {"index.php remote.php status.php ocs/v2.php apps/a/ajax.php config/config.php core/a.mjs data/ada/a.txt", `
			GET / -> 200 /index.php
			GET /?a=b User-Agent:DavClnt -> 302
			GET /apps/files/?dir=/a%20b -> 200 /index.php /apps/files/
			GET /status.php -> 200 /status.php
			GET /ocs/v2.php/cloud/user OCS-APIRequest:true -> 200 /ocs/v2.php /cloud/user
			PUT /remote.php/dav/files/ada/%C3%A4%20b.txt?status=201 -> 201 /remote.php /dav/files/ada/ä b.txt
			PROPFIND /remote.php/dav/files/ada/?status=207 Depth:1 -> 207 /remote.php /dav/files/ada/
			MOVE /remote.php/dav/a.php/b Destination:https://example.com/c -> 200 /remote.php /dav/a.php/b
			GET /remote.php/dav/?status=401 -> 401 /remote.php /dav/
			GET /apps/a/ajax.php -> 200 /index.php /apps/a/ajax.php
			GET /core/a.mjs?v=1 -> 200
			GET /css/theme.css -> 200 /index.php /css/theme.css
			GET /public.php/a -> 404
			GET /config/config.php -> 404
			GET /data/ada/a.txt -> 404
			GET /remote/a -> 301
			GET /.well-known/carddav -> 301
			GET /.well-known/webfinger -> 301`},
	}
}

// TestPHPApplications runs the configurations that well-known PHP applications document, in front of PHP-FPM. The
// responses, and the variables that PHP sees, must be the same as with nginx.
func TestPHPApplications(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	for name, app := range phpApplications() {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			socket := socketPath(t)
			for file := range strings.FieldsSeq(app.files) {
				harness.WriteTree(t, root, map[string]string{file: phpTestdata(t, "echo.php")})
			}
			startPHP(t, socket)
			conf := phpTestdata(t, name+".conf")
			nginx := startWebServer(t, "nginx", conf, fpmSocket, socket, "/srv/www", root)
			weir := startWebServer(t, "weir", conf, fpmSocket, socket, "/srv/www", root)
			for _, h2 := range []bool{false, true} {
				for line := range strings.Lines(strings.TrimSpace(app.requests)) {
					request, outcome, _ := strings.Cut(strings.TrimSpace(line), " -> ")
					got := weir.transcript(request, h2)
					want := nginx.transcript(request, h2)
					if got[0] != outcome {
						t.Errorf("%s (HTTP/2: %v) = %s, want %s", request, h2, got[0], outcome)
					}
					if !slices.Equal(got, want) {
						t.Errorf("%s (HTTP/2: %v): only weir has %q, only nginx has %q", request, h2, linesNotIn(got, want), linesNotIn(want, got))
					}
				}
			}
		})
	}
}

func linesNotIn(lines, other []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(l string) bool { return slices.Contains(other, l) })
}

// transcript sends a request of phpApplications. It returns the status and script, followed by the headers and the body
// without what identifies the server.
func (s *webServer) transcript(request string, h2 bool) []string {
	s.t.Helper()
	transport := s.client.Transport.(*http.Transport).Clone()
	transport.TLSClientConfig.NextProtos = nil
	transport.TLSNextProto = nil
	transport.ForceAttemptHTTP2 = h2
	defer transport.CloseIdleConnections()
	once := *s
	once.client = &http.Client{
		Transport:     transport,
		Timeout:       harness.Timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	words := strings.Fields(request)
	var header []string
	if len(words) > 2 {
		header = strings.SplitN(words[2], ":", 2)
	}
	var body io.Reader
	if strings.HasPrefix(words[0], "P") {
		body = strings.NewReader(strings.Repeat("body ", 150_000))
	}
	resp, text, err := once.send(words[0], words[1], body, header...)
	if err != nil {
		s.t.Fatalf("%s: %v", request, err)
	}
	if title := regexp.MustCompile(`^<html>\s*<head><title>.*</title>`).FindString(text); title != "" { // a built-in page
		text = title
		resp.Header.Del("Content-Length")
	}
	if resp.Header.Get("X-Cache") != "" { // weir's cache adds these
		for _, name := range []string{"Accept-Ranges", "Age", "Content-Length"} {
			resp.Header.Del(name)
		}
	}
	var lines []string
	for name, values := range resp.Header {
		if name != "Date" && name != "Server" {
			lines = append(lines, fmt.Sprint(name, values))
		}
	}
	slices.Sort(lines)
	all := strings.TrimSpace(fmt.Sprint(resp.StatusCode, " ", resp.Header.Get("X-Script"))) + "\n" + resp.Proto + "\n" + strings.Join(lines, "\n") + "\n" + text
	return strings.Split(regexp.MustCompile(`(:|=> )`+s.port+`\b`).ReplaceAllString(all, "${1}PORT"), "\n")
}
