// Package dashboard serves the web UI for monitoring a cluster and changing its servers. The HTML, style sheet and
// JavaScript modules are embedded from the directory page, and contact only the API of the same server.
package dashboard

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"html"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"
)

//go:embed page/*.html page/*.css page/*.js page/*.svg
var embeddedAssets embed.FS

// revision returns a hash of all assets. The URLs of the modules contain it, so that a node with other assets does not serve
// them. Otherwise a page that is loaded through a load balancer during an upgrade would run a mix of two versions.
var revision = sync.OnceValue(func() string {
	hash := sha256.New()
	files, _ := embeddedAssets.ReadDir("page") // embedded, so it cannot fail
	for _, file := range files {
		text, _ := embeddedAssets.ReadFile(path.Join("page", file.Name()))
		hash.Write(text)
	}
	return hex.EncodeToString(hash.Sum(nil)[:4])
})

// contentSecurityPolicy restricts the page to its own files and its own server, and keeps untrusted text from being
// parsed as HTML.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; " +
	"img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; " +
	"frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// Handler serves the dashboard for the API at the given path. One location is enough for all its files, because assets
// are selected by the query string, as in /dashboard.html?style.css.
func Handler(api string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			w.WriteHeader(http.StatusMethodNotAllowed)
			return
		}
		name := strings.TrimPrefix(r.URL.RawQuery, revision()+"&")
		text, err := fs.ReadFile(embeddedAssets, path.Join("page", path.Base("/"+name)))
		if err != nil { // the query string names no asset: serve the HTML page
			name = "index.html"
			text = indexHTML(api)
		}
		h := w.Header()
		if path.Ext(name) == ".js" { // rewrite imports to the form PAGE?REVISION&module.js, in which assets are served
			text = bytes.ReplaceAll(text, []byte("from './"), []byte("from './"+lastSegment(r.URL.Path)+"?"+revision()+"&"))
		}
		sum := sha256.Sum256(text)
		h.Set("ETag", `"`+hex.EncodeToString(sum[:8])+`"`)
		h.Set("Cache-Control", "no-cache")
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Content-Type", contentType(name))
		http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(text))
	})
}

// indexHTML returns the HTML page with the revision and the API path filled in.
func indexHTML(api string) []byte {
	text, _ := embeddedAssets.ReadFile("page/index.html") // embedded, so it cannot fail
	text = bytes.Replace(text, []byte("REVISION"), []byte(revision()), 1)
	return bytes.Replace(text, []byte(`data-api="/api"`), []byte(`data-api="`+html.EscapeString(api)+`"`), 1)
}

// lastSegment returns the escaped last segment of the page's path, for relative asset URLs.
func lastSegment(p string) string {
	_, name := path.Split(p)
	return url.PathEscape(name)
}

// contentType returns the MIME type of a file without consulting the system's MIME tables.
func contentType(name string) string {
	switch path.Ext(name) {
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".css":
		return "text/css; charset=utf-8"
	case ".svg":
		return "image/svg+xml"
	}
	return "text/html; charset=utf-8"
}
