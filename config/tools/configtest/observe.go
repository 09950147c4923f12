package configtest

import (
	"bytes"
	"fmt"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/configblocks"
	"github.com/weir-lb/weir/lb/dryrun"
)

// Generated tests do not expect these fields, which belong to the connection, the file's version or weir's.
var (
	ignoredHeaders = setOf(`server date connection keep-alive content-length transfer-encoding etag last-modified accept-ranges traceparent`)
	ignoredParams  = setOf(`gateway_interface server_software server_protocol server_addr remote_port content_length`)
)

// observer writes what the client and the backends have observed of one request as expectations.
type observer struct {
	site  *site
	roots relativeRoots
	mask  *config.SecretMask
	lines []string
}

func (o *observer) observe(r *dryrun.Result) {
	o.lines = append(o.lines, fmt.Sprint("status ", r.Status))
	o.observeResponseHeader(r)
	if r.File != "" {
		o.addValue("file", o.roots.shorten(r.File))
	}
	if r.Subrequest != nil {
		o.observeDestination("subrequest", r.Subrequest)
	}
	if r.Backend == nil {
		o.lines = append(o.lines, "no backend")
		return
	}
	o.observeDestination("backend", r.Backend)
	o.addValue("backend method", r.Backend.Method)
	for _, f := range r.Backend.Params {
		if !ignoredParams[ascii.ToLower(f.Name)] && f.Name != "REQUEST_URI" && f.Name != "REQUEST_METHOD" {
			o.addField("backend param", f)
		}
	}
	if r.Backend.Params != nil { // they include the headers
		return
	}
	for _, f := range r.Backend.Header {
		name := ascii.ToLower(f.Name)
		isUpstreamName := name == "host" && f.Value == r.Backend.Upstream
		isUpgrade := name == "connection" && r.Status == http.StatusSwitchingProtocols
		if isUpgrade || (!ignoredHeaders[name] && !isUpstreamName) {
			o.addField("backend header", f)
		}
	}
}

func (o *observer) observeResponseHeader(r *dryrun.Result) {
	for _, f := range r.Header {
		switch name := ascii.ToLower(f.Name); {
		case ignoredHeaders[name]:
		case name == "content-type" && r.File == "" && r.Status >= 300: // of the built-in page
		case name == "expires":
			o.lines = append(o.lines, "header "+f.Name)
		case name == "set-cookie": // its value may name the chosen server
			cookie, _, _ := strings.Cut(f.Value, "=")
			if o.isPublic(f.Value) && !o.site.optional["header "+name] {
				o.lines = append(o.lines, "header "+f.Name+" ~ ^"+regexp.QuoteMeta(cookie)+"=")
			}
		default:
			o.addField("header", f)
		}
	}
}

func (o *observer) observeDestination(receiver string, r *dryrun.BackendRequest) {
	const maxAddresses = 20
	o.addValue(receiver+" address", strings.Join(r.Addresses[:min(len(r.Addresses), maxAddresses)], " "))
	o.addValue(receiver+" uri", r.URI)
}

func (o *observer) addValue(subject, value string) {
	isStable := !o.site.varying[subject] && !o.site.optional[subject]
	if value != "" && isStable && o.mask.HideInText(value) == value {
		o.lines = append(o.lines, subject+" "+value)
	}
}

// addField expects a header or parameter. If its value varies or is secret, any value will do.
func (o *observer) addField(kind string, f dryrun.Field) {
	subject := kind + " " + f.Name
	key := ascii.ToLower(subject)
	switch {
	case f.Value == "" || o.site.optional[key]:
	case o.site.varying[key] || !o.isPublic(f.Value):
		o.lines = append(o.lines, subject)
	case o.roots.contain(f.Value):
		if rest, ok := strings.CutPrefix(f.Value, o.roots.prefix); ok && rest != "" {
			subject += " ~ " + regexp.QuoteMeta("/"+rest) + "$"
		}
		o.lines = append(o.lines, subject)
	default:
		o.lines = append(o.lines, subject+": "+f.Value)
	}
}

func (o *observer) isPublic(value string) bool { return o.mask.HideInValue(value) == value }

// relativeRoots holds the directories of root and alias that move with the configuration, because it names them by a relative path.
type relativeRoots struct {
	prefix string
	dirs   []string
}

func findRelativeRoots(cfg *config.Config) relativeRoots {
	texts := map[string][]byte{}
	for _, f := range cfg.Files {
		texts[f.Name] = f.Text
	}
	roots := relativeRoots{prefix: cfg.Prefix}
	seen := map[string]bool{"": true}
	for _, s := range configblocks.AllSettings(cfg) {
		dir, _, _ := strings.Cut(s.Root.Path.Value, "$")
		if !seen[dir] && !bytes.Contains(texts[s.Root.Path.Pos.File], []byte(filepath.Clean(dir))) {
			roots.dirs = append(roots.dirs, filepath.Clean(dir))
		}
		seen[dir] = true
	}
	return roots
}

func (r relativeRoots) contain(path string) bool {
	path = filepath.Clean(path)
	return slices.ContainsFunc(r.dirs, func(dir string) bool { return strings.HasPrefix(path, dir) })
}

// shorten makes a path in one of the directories relative to the prefix.
func (r relativeRoots) shorten(path string) string {
	relative, err := filepath.Rel(r.prefix, path)
	if err != nil || !r.contain(path) {
		return path
	}
	if strings.HasSuffix(path, "/") {
		return relative + "/"
	}
	return relative
}
