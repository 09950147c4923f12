package clustertest

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/weir-lb/weir/cluster-test/program"
)

// window is a browser window showing a page.
type window struct {
	t   *testing.T
	ctx context.Context
}

// openBrowser runs headless Chromium until the test ends and returns a function that opens windows.
func openBrowser(t *testing.T) func(url string, width, height int64) window {
	t.Helper()
	flags := []chromedp.ExecAllocatorOption{
		chromedp.ModifyCmdFunc(func(*exec.Cmd) {}), // otherwise it is killed when the starting thread exits
		chromedp.ExecPath(program.Need(t, "chromium")), chromedp.Headless, chromedp.DisableGPU, chromedp.NoFirstRun,
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-background-networking", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-sync", true), chromedp.Flag("disable-dev-shm-usage", true), chromedp.Flag("ignore-certificate-errors", true),
	}
	if os.Geteuid() == 0 {
		flags = append(flags, chromedp.NoSandbox)
	}
	process, end := chromedp.NewExecAllocator(t.Context(), flags...)
	t.Cleanup(end)
	browser, end := chromedp.NewContext(process)
	t.Cleanup(end)
	if err := chromedp.Do(browser); err != nil {
		t.Fatal(err)
	}
	return func(url string, width, height int64) window {
		t.Helper()
		tab, end := chromedp.NewContext(browser)
		t.Cleanup(end)
		if err := chromedp.Do(tab, chromedp.EmulateViewport(width, height), chromedp.Navigate(url)); err != nil {
			t.Fatal(err)
		}
		return window{t, tab}
	}
}

// awaitTrue waits until an expression is true on the page.
func (w window) awaitTrue(expression string) {
	w.t.Helper()
	var text string
	err := waitFor(w.ctx, func() error {
		ok, err := chromedp.Run(w.ctx, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		if err != nil || ok {
			return err
		}
		text, _ = chromedp.Run(w.ctx, chromedp.Evaluate[string]("document.body.innerText"))
		return fmt.Errorf("%s does not hold", expression)
	})
	if err != nil {
		w.t.Fatalf("%v on the page:\n%s", err, text)
	}
}

// awaitText waits for an element that contains text.
func (w window) awaitText(selector, text string) {
	w.t.Helper()
	w.awaitTrue(fmt.Sprintf("[...document.querySelectorAll(%q)].some((e) => e.innerText.includes(%q))", selector, text))
}

// eval runs a script on the page.
func (w window) eval(script string) {
	w.t.Helper()
	if err := chromedp.Do(w.ctx, chromedp.Evaluate[chromedp.Void](script)); err != nil {
		w.t.Fatal(err)
	}
}

// click waits for a button and clicks it.
func (w window) click(selector, name string) {
	w.t.Helper()
	const find = "[...document.querySelectorAll(%q)].find((e) => e.innerText === %q && !e.disabled)"
	w.awaitTrue(fmt.Sprintf(find, selector, name))
	w.eval(fmt.Sprintf(find+".click()", selector, name))
}

// dashboardApp starts a backend whose health check can be made to fail.
func dashboardApp(t *testing.T) (addr string, broken *atomic.Bool) {
	broken = new(atomic.Bool)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if broken.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String(), broken
}

// TestDashboard opens the dashboard of docs/dashboard.md on two nodes, at desktop and phone size. It checks live stats,
// a failed backend, a killed node, and draining and undraining a server in both windows. User input must be escaped,
// and no third-party resources may be loaded.
func TestDashboard(t *testing.T) {
	t.Parallel()
	open := openBrowser(t)
	one, broken := dashboardApp(t)
	two, _ := dashboardApp(t)
	page, err := os.ReadFile(filepath.Join(repoRoot, "docs", "dashboard.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, conf, _ := strings.Cut(string(page), "http {\n")
	conf, _, _ = strings.Cut(conf, "}\n```")
	c := newCluster(t, 3)
	for _, n := range c.nodes {
		n.http = strings.NewReplacer("server 10.0.0.1:8080;", "server "+one+"; server "+two+";", "127.0.0.1:8080", n.addr,
			"location /api {", "location / { proxy_pass http://app; health_check interval=100ms; } location /api {").Replace(conf)
		n.writeConf()
	}
	c.start()
	ctx := t.Context()
	go func() {
		for tick := time.NewTicker(20 * time.Millisecond); ctx.Err() == nil; <-tick.C {
			if resp, err := http.Get("http://" + c.nodes[0].addr + "/"); err == nil {
				resp.Body.Close()
			}
		}
	}()

	desk, phone := open("http://"+c.nodes[0].addr+"/dashboard.html", 1440, 900), open("http://"+c.nodes[1].addr+"/dashboard.html", 390, 844)
	both := func(do func(window)) {
		for _, w := range []window{desk, phone} {
			do(w)
			w.awaitTrue("document.documentElement.scrollWidth <= innerWidth") // no horizontal overflow
		}
	}
	both(func(w window) {
		w.awaitText("#verdict h1", "All is well")
		w.awaitText("#upstreams td.name", one)
		w.awaitTrue("parseFloat(document.querySelector('#upstreams td.number').innerText) > 5")
	})

	phone.click("#upstreams td button", "Edit")
	phone.awaitTrue("document.querySelector('dialog [value=draining]')")
	phone.eval("document.querySelector('[value=draining]').click(); document.querySelector('[name=reason]').value = '<b>kernel</b>'")
	phone.click("dialog button", "Save")
	phone.awaitText(".outcome", "in force on all 3 nodes")
	both(func(w window) {
		w.awaitText("#upstreams td.state", "Draining")
		w.awaitText("#record", "<b>kernel</b>")
	})
	phone.click(".outcome button", "Undo")
	both(func(w window) { w.awaitTrue("!document.querySelector('#upstreams').innerText.includes('Draining')") })

	broken.Store(true)
	both(func(w window) { w.awaitText("#verdict li", "Server "+one+" of app fails") })
	c.nodes[2].kill()
	both(func(w window) {
		w.awaitText("#verdict li", "Node "+c.nodes[2].name+" does not answer")
		w.awaitTrue("performance.getEntriesByType('resource').every((e) => e.name.startsWith(location.origin))")
	})
}

// TestGuideOnThreeNodes runs the guide's enhanced configuration unmodified on a cluster, with the API and dashboard
// server block from NGINX Plus. The dashboard file is missing, so weir serves its own.
func TestGuideOnThreeNodes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	conf := ""
	for _, file := range []string{"nodejs-guide-enhanced.conf", "status.conf"} {
		writeGuide(t, c.dir, file)
		text, err := os.ReadFile(filepath.Join(c.dir, file))
		if err != nil {
			t.Fatal(err)
		}
		conf += string(text)
	}
	one, two := startAppWithHealthPage(t, "one", "Hello world"), startAppWithHealthPage(t, "two", "Hello world")
	var pages []string
	for _, n := range c.nodes {
		pages = append(pages, "http://"+freeAddress(t))
		n.http = strings.NewReplacer("192.168.33.11:8080", one, "192.168.33.12:8080", two, "127.0.0.1:18080", n.addr, "127.0.0.1:18443", freeAddress(t),
			"127.0.0.1:8080", strings.TrimPrefix(pages[len(pages)-1], "http://"), c.dir+"/cache/", "cache/", "/usr/share/nginx/html", c.dir).Replace(conf)
		n.writeConf()
	}
	c.start()
	for _, at := range pages {
		for path, want := range map[string]string{"/": `data-api="/api/"`, "/dashboard.html?main.js": "from './dashboard.html?dom.js'", "/api/weir/1/nodes": c.nodes[2].name, "/api/9/http/upstreams": one} {
			if got := fetch(t, at+path); !strings.Contains(got, want) {
				t.Errorf("%s%s: no %s in %.500s", at, path, want, got)
			}
		}
	}
	if err := os.WriteFile(filepath.Join(c.dir, "dashboard.html"), []byte("another"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := fetch(t, pages[0]+"/dashboard.html"); got != "another" {
		t.Errorf("a file of this name: %.100s", got)
	}
}

// fetch returns the body at url.
func fetch(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
