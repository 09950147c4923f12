package management

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"golang.org/x/net/html"

	"github.com/weir-lb/weir/cluster-test/harness"
	"github.com/weir-lb/weir/cmd/weir/manual"
	"github.com/weir-lb/weir/docs"
	"github.com/weir-lb/weir/internal/testing/program"
	"github.com/weir-lb/weir/internal/testing/testtier"
)

// TestSite checks the documentation site that `make site` builds. To look at it, set WEIR_SCREENSHOTS to a directory.
func TestSite(t *testing.T) {
	testtier.Slow(t)
	testtier.NoRace(t)
	t.Parallel()
	program.Require(t, "mkdocs")
	dir := t.TempDir()
	build := exec.CommandContext(t.Context(), program.Require(t, "make"), "-C", harness.RepoRoot, "site", "SITE_DIR="+dir)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("make site: %v\n%s", err, out)
	}
	m, err := manual.Load(docs.Pages)
	if err != nil {
		t.Fatal(err)
	}
	t.Run("links", func(t *testing.T) { checkSiteLinks(t, os.DirFS(dir), m) })
	t.Run("search", func(t *testing.T) {
		open := openBrowser(t)
		checkSiteSearch(open("file://"+dir+"/index.html", 1360, 850), m)
		checkSiteSearch(open("file://"+dir+"/guides/high-availability.html", 375, 740), m)
	})
}

func checkSiteLinks(t *testing.T, site fs.FS, m *manual.Manual) {
	s := siteLinks{t: t, exists: map[string]bool{}, linkedFrom: map[string]string{}}
	err := fs.WalkDir(site, ".", func(name string, _ fs.DirEntry, err error) error {
		s.exists[name] = true
		if err != nil || path.Ext(name) != ".html" {
			return err
		}
		text, err := fs.ReadFile(site, name)
		if err != nil {
			return err
		}
		return s.addPage(name, text)
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range m.Pages {
		file := strings.Replace(page.Name, manual.ContentsPage, "index", 1) + ".html"
		if s.linkedFrom[file] == "" {
			t.Errorf("nothing links to %s", file)
		}
		for _, anchor := range page.Anchors() {
			s.linkedFrom[file+"#"+anchor] = "the search index"
		}
	}
	for target, from := range s.linkedFrom {
		if !s.exists[target] {
			t.Errorf("%s has a broken link to %s", from, target)
		}
	}
}

// siteLinks collects the files and anchors of a site, and the links to them.
type siteLinks struct {
	t          *testing.T
	exists     map[string]bool
	linkedFrom map[string]string
}

// unrenderedMarkdown matches a fence, a table, and a code block that was taken for inline code.
var unrenderedMarkdown = regexp.MustCompile("```\\w*\n|\\|---|^(sh|nginx|text)\n")

func (s siteLinks) addPage(name string, text []byte) error {
	root, err := html.Parse(bytes.NewReader(text))
	if err != nil {
		return err
	}
	for n := range root.Descendants() {
		isProse := n.Type == html.TextNode && slices.Contains([]string{"p", "li", "code"}, n.Parent.Data)
		if isProse && n.Parent.Parent.Data != "pre" && unrenderedMarkdown.MatchString(n.Data) {
			s.t.Errorf("%s has unrendered Markdown: %s", name, n.Data)
		}
		for _, a := range n.Attr {
			switch a.Key {
			case "id":
				s.exists[name+"#"+a.Val] = true
			case "href", "src":
				s.addLink(name, n.Data, a.Val)
			}
		}
	}
	return nil
}

func (s siteLinks) addLink(page, element, link string) {
	target, err := (&url.URL{Path: "/" + page}).Parse(link)
	switch {
	case err != nil:
		s.t.Errorf("%s: %v", page, err)
	case target.Scheme == "" && target.Host == "":
		s.linkedFrom[strings.TrimPrefix(target.String(), "/")] = page
	case element != "a":
		s.t.Errorf("%s loads %s from another host", page, link)
	}
}

func checkSiteSearch(w window, m *manual.Manual) {
	const results = "[...document.querySelectorAll('#search-results a')]"
	const fitsWindow = "document.documentElement.scrollWidth <= innerWidth"
	w.awaitTrue(fitsWindow)
	w.saveScreenshot("site", chromedp.CaptureScreenshot())
	for query, guide := range map[string]string{
		"drain":      "runtime-changes",
		"canary":     "canary-releases",
		"websocket":  "websockets",
		"502":        "troubleshooting-502",
		"srv":        "service-discovery",
		"logged out": "troubleshooting-sessions",
		"slow":       "troubleshooting-slow-requests",
		"wildc":      "wildcard-certificates",
	} {
		w.fill("#search-box input", query)
		w.awaitTrue(fmt.Sprintf("%s.slice(0, 3).some((a) => a.pathname.endsWith('/guides/%s.html'))", results, guide))
	}
	// Each of these uses a rule that search.js shares with weir help.
	queries := []string{"Let's Encrypt", "web sockets", "how do I retry", "logging", "HTTPS", "status", "proxy_buffering"}
	queries = append(queries, "keepalived", "cors", "retries", "postgre prim", "websocket idle xyzzy")
	for _, query := range queries {
		w.fill("#search-box input", query)
		w.awaitTexts("#search-results a:first-child b", m.Search(query)[0].Title())
	}
	w.fill("#search-box input", "<blink>constructor xyzzy")
	w.awaitText("#search-results", "No page matches")
	w.fill("#search-box input", "logged out")
	w.awaitTrue(fitsWindow + " && " + results + "[0].getBoundingClientRect().left >= 0")
	w.saveScreenshot("site-search", chromedp.CaptureScreenshot())
	w.eval("document.querySelector('#search-box').requestSubmit()")
	w.awaitTrue("location.pathname.endsWith('/troubleshooting-sessions.html') && document.readyState === 'complete'")
	w.awaitTrue("performance.getEntriesByType('resource').every((e) => !e.name.startsWith('http'))")
	w.saveScreenshot("site-guide", chromedp.CaptureScreenshot())
}
