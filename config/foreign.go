package config

import (
	"iter"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// reportForeignFiles replaces the diagnostics of each file that has errors because it is a configuration of HAProxy or keepalived.
func (c *Config) reportForeignFiles() {
	hasErrors := map[string]bool{}
	for _, e := range c.Errors {
		hasErrors[e.File] = true
	}
	for _, f := range c.Files {
		if !hasErrors[f.Name] {
			continue
		}
		program, line := recognizeForeignFile(string(f.Text))
		if program == "" {
			continue
		}
		c.Errors = slices.DeleteFunc(c.Errors, func(e *Error) bool { return e.File == f.Name })
		c.Warnings = slices.DeleteFunc(c.Warnings, func(w Warning) bool { return w.Pos.File == f.Name })
		c.Notes = slices.DeleteFunc(c.Notes, func(n Note) bool { return n.Pos.File == f.Name })
		c.Errors = append(c.Errors, &Error{
			Msg:  "found a configuration of " + program + " instead of nginx syntax",
			File: f.Name,
			Line: line,
			Hint: `run "weir help guides/migrating-from-` + ascii.ToLower(program) + `" to see how to translate it`,
		})
	}
}

// recognizeForeignFile returns "HAProxy" or "keepalived" and the line of the first section, or "" for any other text. The file must begin
// with a section of that program, so an nginx file with a few foreign lines keeps the errors that point to them.
func recognizeForeignFile(text string) (program string, line int) {
	for number, words := range significantLines(text) {
		name, _, _ := strings.Cut(words[0], "{")
		switch {
		case strings.HasSuffix(words[len(words)-1], ";"):
			return "", 0
		case name == "include", strings.IndexAny(name, ".$@~") == 0: // the preprocessors of both programs
			continue
		case isKeepalivedSection(name):
			return "keepalived", number
		case isHAProxySection(name) && hasHAProxyBody(text):
			return "HAProxy", number
		}
		break
	}
	return "", 0
}

// significantLines returns the number and the words of each line that has more than a comment.
func significantLines(text string) iter.Seq2[int, []string] {
	return func(yield func(int, []string) bool) {
		number := 0
		for line := range strings.Lines(text) {
			number++
			line, _, _ = strings.Cut(line, "#")
			words := ascii.Fields(line)
			if len(words) == 0 || strings.HasPrefix(words[0], "!") {
				continue
			}
			if !yield(number, words) {
				return
			}
		}
	}
}

func isKeepalivedSection(word string) bool {
	switch word {
	case "global_defs", "vrrp_instance", "vrrp_script", "vrrp_sync_group", "vrrp_track_process", "vrrp_track_file", "track_file",
		"virtual_server", "virtual_server_group", "static_ipaddress", "static_routes", "static_rules", "garp_group", "bfd_instance":
		return true
	}
	return false
}

func isHAProxySection(word string) bool {
	switch word {
	case "global", "defaults", "frontend", "backend", "listen", "resolvers", "userlist", "peers", "mailers", "cache":
		return true
	}
	return false
}

// hasHAProxyBody reports whether text opens no block and has a keyword that nginx lacks. An included nginx file may begin with "listen".
func hasHAProxyBody(text string) (found bool) {
	for _, words := range significantLines(text) {
		last := words[len(words)-1]
		if strings.HasSuffix(last, "{") {
			return false
		}
		switch words[0] {
		case "acl", "backend", "balance", "bind", "chroot", "default-server", "default_backend", "defaults", "frontend", "global",
			"http-request", "log", "maxconn", "mode", "nameserver", "option", "stats", "timeout", "use_backend":
			found = found || !strings.HasSuffix(last, ";")
		}
	}
	return found
}
