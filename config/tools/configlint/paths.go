package configlint

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/weir-lb/weir/config"
)

func endsInSlash(s string) bool { return strings.HasSuffix(s, "/") }

// ownAlias returns the path of a location's own alias, if it applies to the paths that clients request. Otherwise it returns "".
func (b *block) ownAlias() string {
	hasAlias := b.Root.Alias && b.Root != b.parent.Root
	if !hasAlias || b.Internal || b.returns != nil {
		return ""
	}
	return b.Root.Path.Value
}

// proxyURI returns the text with which proxy_pass replaces the prefix of a location, or "".
func (b *block) proxyURI() string {
	keepsClientPath := b.isPrefix() && !b.Internal && !b.rewrites
	if !keepsClientPath || b.Proxy == nil || strings.Contains(b.Proxy.URI, "?") {
		return ""
	}
	return b.Proxy.URI
}

func checkAliasTraversal(l *linter) {
	for _, b := range l.blocks {
		alias := b.ownAlias()
		if b.isPrefix() && endsInSlash(alias) && !endsInSlash(b.Pattern) {
			l.report(b.scope, b.Root.Path.Pos, fmt.Sprintf(`"alias" maps %s../ to the parent directory of %s, which nginx would serve`, b.Pattern, alias),
				"write "+b.title(b.Pattern+"/"))
		}
		dir, capture := path.Split(alias)
		if example := b.traversalThrough(capture); dir != "" && example != "" {
			l.report(b.scope, b.Root.Path.Pos, fmt.Sprintf(`"alias" maps %s to the parent directory of %s, which nginx would serve`, example, dir),
				captureTraversalFix)
		}
	}
}

const captureTraversalFix = `put a "/" before the capture group in the location's regular expression`

// traversalThrough returns a path for which text, which starts with a capture of the location, starts with "../". Otherwise it returns "".
func (b *block) traversalThrough(text string) string {
	if !b.isRegex() || !strings.HasPrefix(text, "$") || b.rewrites {
		return ""
	}
	p := compilePattern(b.regex())
	if p == nil {
		return ""
	}
	example, offset := p.exampleWithCapture(variableName(config.VariableReference.FindString(text)), "../")
	if offset == 0 || endsInSlash(example[:offset]) { // a whole ".." segment is resolved before the location is chosen
		return ""
	}
	return example
}

func checkProxyPassTraversal(l *linter) {
	for _, b := range l.blocks {
		if uri := b.proxyURI(); uri != "/" && endsInSlash(uri) && !endsInSlash(b.Pattern) {
			l.report(b.scope, b.Proxy.Pos, fmt.Sprintf(`"proxy_pass" sends %s../ to the backend as %s../, which is outside %[2]s`, b.Pattern, uri),
				"write "+b.title(b.Pattern+"/"))
		}
		if b.Proxy == nil || b.Internal {
			continue
		}
		_, uri := splitURL(b.Proxy.URL.Value)
		dir, capture := path.Split(uri)
		if example := b.traversalThrough(capture); len(dir) > 1 && example != "" {
			l.report(b.scope, b.Proxy.Pos, fmt.Sprintf(`"proxy_pass" sends %s to a path outside %s`, example, dir), captureTraversalFix)
		}
	}
}

func checkSlashMismatch(l *linter) {
	// Any other last character suggests that the text is meant as the start of a name.
	lacksSlash := func(s string) bool { return s != "" && !strings.ContainsAny(s[len(s)-1:], "/-_.=") }
	type prefix struct {
		server *config.Server
		path   string
	}
	exists := map[prefix]bool{}
	for _, b := range l.blocks {
		if b.isPrefix() {
			exists[prefix{b.server, b.Pattern}] = true
		}
	}
	for _, b := range l.blocks {
		uri := b.proxyURI()
		if uri == "/" && !endsInSlash(b.Pattern) && !exists[prefix{b.server, b.Pattern + "/"}] {
			l.report(b.scope, b.Proxy.Pos, fmt.Sprintf(`"proxy_pass" sends %s/x to the backend as //x`, b.Pattern),
				"write "+b.title(b.Pattern+"/")+`, or "location = `+word(b.Pattern)+`" for this path alone`)
		}
		if !b.isPrefix() || !endsInSlash(b.Pattern) {
			continue
		}
		if lacksSlash(uri) {
			l.report(b.scope, b.Proxy.Pos, fmt.Sprintf(`"proxy_pass" sends %sx to the backend as %sx`, b.Pattern, uri),
				writeInstead("proxy_pass", b.Proxy.URL.Value+"/"))
		}
		if alias := b.ownAlias(); lacksSlash(alias) && !strings.Contains(path.Base(alias), "$") && b.servesRequestedFile() {
			l.report(b.scope, b.Root.Path.Pos, fmt.Sprintf(`"alias" maps %sx to %sx`, b.Pattern, alias), writeInstead("alias", alias+"/"))
		}
	}
}

// servesRequestedFile reports whether the block serves the file that a client names.
func (b *block) servesRequestedFile() bool {
	if b.returns != nil || b.rewrites || b.isInternal() {
		return false
	}
	if b.TryFiles != nil && !slices.ContainsFunc(b.TryFiles.Files, func(t config.Text) bool { return t.Value == "$uri" }) {
		return false
	}
	return b.Proxy == nil && b.getsRequests()
}

func checkProxyPassDropsPath(l *linter) {
	for _, b := range l.blocks {
		isDirectory := b.isPrefix() && endsInSlash(b.Pattern) && !b.Internal
		if !isDirectory || b.Proxy == nil || !b.Proxy.Vars {
			continue
		}
		url := b.Proxy.URL.Value
		if _, uri := splitURL(url); endsInSlash(uri) && !strings.Contains(uri, "$") {
			fix := writeInstead("proxy_pass", strings.TrimSuffix(url, uri))
			if uri != b.Pattern && !b.rewrites {
				fix += fmt.Sprintf(` after "rewrite %s %s break;"`, word("^"+b.Pattern+"(.*)"), word(uri+"$1"))
			}
			l.report(b.scope, b.Proxy.Pos, `"proxy_pass" with a variable sends every request to `+uri+", without its own path and query", fix)
		}
	}
}

func checkSystemRoot(l *linter) {
	systemDirs := []string{"/", "/etc", "/etc/nginx", "/etc/ssl", "/etc/weir", "/home", "/proc", "/root", "/usr", "/var", "/var/lib"}
	for _, b := range l.blocks {
		dir := path.Clean(b.Root.Path.Value)
		if !b.Root.Alias {
			dir = path.Join(dir, b.Pattern)
		}
		servesTree := b.isPrefix() || b.isServer()
		if !servesTree || !slices.Contains(systemDirs, dir) {
			continue
		}
		if b.servesRequestedFile() && b.restriction() == "" {
			l.report(b.scope, b.Root.Path.Pos, "clients can download every readable file below "+dir,
				`use a directory that has only public files, as in "root /var/www/html;"`)
		}
	}
}

func checkIfSkipsTryFiles(l *linter) {
	for _, b := range l.blocks {
		if b.Kind != config.MatchIfBlock || b.parent.TryFiles == nil {
			continue
		}
		choosesResponse := b.returns != nil || b.rewrites || b.ownProxy() != nil
		// A missing file gets 404 anyway, and the "if" may be there for the files that exist.
		onlyReturns404 := b.parent.TryFiles.Code == 404 && b.Proxy == nil && triesOnlyRequestedPath(b.parent.TryFiles)
		if !choosesResponse && !onlyReturns404 && b.condition.Test < config.ConditionIsFile {
			l.report(b.scope, b.Pos, `the location's "try_files" does not apply to requests that match this "if"`,
				`replace the "if" with a "map", or move it to the server block if it only sets variables`)
		}
	}
}

func triesOnlyRequestedPath(t *config.TryFiles) bool {
	return !slices.ContainsFunc(t.Files, func(f config.Text) bool { return f.Value != "$uri" && f.Value != "$uri/" })
}

func checkErrorLogOff(l *linter) {
	for _, d := range l.directives {
		if d.Name == "error_log" && d.Args[0] == "off" {
			l.report(d.scope, d.Pos, `"error_log off" writes the log to a file named "off"`, writeInstead("error_log", "/dev/null", "emerg"))
		}
	}
}
