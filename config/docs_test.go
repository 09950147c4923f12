package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weir-lb/weir/cluster-test/golden"
)

// TestDirectiveDocs keeps docs/directives.md in sync with the directive specs.
func TestDirectiveDocs(t *testing.T) {
	t.Parallel()
	const name = "../docs/directives.md"
	golden.Compare(t, name, directiveDocs())
}

const docsHeader = `# Directives

This file is generated from the rows of package config by ` + "`go test ./config -update`" + `.

Every directive of nginx is in one of three states:

- **supported**: in force, with nginx's meaning unless the table says otherwise;
- **meaningless here**: accepted and checked for form; weir has nothing it could control. ` + "`weir -t`" + ` mentions it;
- **refused**: an error that names the directive, because going on without it could open a door or change replies in silence.
  Settings of a module that weir lacks are no errors while nothing puts the module to work: ` + "`fastcgi_buffers`" + ` without ` + "`fastcgi_pass`" + `.
  A refused directive whose only argument is ` + "`off`" + ` is accepted where that is what weir does anyway.

Anything else is an unknown directive.

`

func directiveDocs() string {
	var all []*directiveSpec
	count := map[State]int{}
	for _, list := range indexSpecs() {
		for _, r := range list {
			all = append(all, r)
			count[r.state]++
		}
	}
	slices.SortFunc(all, func(a, b *directiveSpec) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.contexts, b.contexts))
	})
	var b strings.Builder
	b.WriteString(docsHeader)
	fmt.Fprintf(&b, "%d supported, %d meaningless here, %d refused.\n", count[Supported], count[Ignored], count[Refused])

	b.WriteString("\n## What differs from nginx\n\n| directive | difference |\n|---|---|\n")
	last := ""
	for _, r := range all {
		text := fmt.Sprintf("| `%s` | %s |\n", r.name, cmp.Or(r.nginxDiff, r.reason))
		if r.state == Supported && cmp.Or(r.nginxDiff, r.reason) != "" && text != last { // http and stream usually have the same difference
			b.WriteString(text)
			last = text
		}
	}
	for _, d := range generalDifferences() {
		fmt.Fprintf(&b, "| %s | %s |\n", d[0], d[1])
	}
	b.WriteString("\n## All directives\n\n| directive | where | state | remark |\n|---|---|---|---|\n")
	for _, r := range all {
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", r.name, formatContexts(r.contexts), r.state, cmp.Or(r.nginxDiff, r.reason))
	}
	return b.String()
}

// generalDifferences returns the differences from nginx that belong to no directive spec.
func generalDifferences() [][2]string {
	return [][2]string{
		{"`events`", "the block may be left out"},
		{"`include`", "includes and blocks may be nested 100 deep"},
		{"`error_log memory:`", "refused"},
		{"`merge_slashes`, `underscores_in_headers`, `ignore_invalid_headers`, `large_client_header_buffers`", "those of the server that is asked for hold; nginx goes by the default server's until it has read the name"},
		{"HTTP/0.9", "a request line without a version (`GET /` alone) gets 400; send `GET / HTTP/1.0` and an empty line instead"},
		{"`listen … http2`", "works; nginx has deprecated it in favour of `http2 on`"},
		{"`http2`", "WebSockets over HTTP/2 (RFC 8441) work; a plain connection whose first line is no request line gets no answer; frames of replies never hold more than 16k"},
		{"`listen … quic`", "there is no HTTP/3: passed over with a warning where the server has another port, and `h3` is left out of `Alt-Svc`; else refused"},
		{"`listen … setfib`, `accept_filter`", "meaningless here: only BSD systems have them"},
		{"`sticky`", "a client that was bound to a backup server stays there when primary ones are back; an error page after every server has failed binds to none"},
		{"`sticky learn … sync`", "the nodes of a [cluster](clustering.md) tell each other at once; a session that is forgotten is forgotten by all"},
		{"`resolver … nxdomain=keep`", "weir's own: servers found by a name stay although it is said not to exist any more; the default is `remove`, which nginx does. See [DNS service discovery](dns-service-discovery.md)"},
		{"`ssl_protocols SSLv2`, `SSLv3`", "these protocols do not exist; naming nothing else is an error"},
		{"relative names", "of included files, certificates and keys: from the directory of the main file; of logs, roots, pid and temporary paths: from the prefix, which is the directory of the main file unless `-p` names another"},
		{"defaults", "logs go to `/var/log/weir`, temporary files to `/var/lib/weir`"},
	}
}

func formatContexts(in Context) string {
	var list []string
	for i, name := range contextNames() {
		if in&(1<<i) != 0 {
			list = append(list, name)
		}
	}
	return strings.Join(list, ", ")
}

func TestDirectiveSpecsAreConsistent(t *testing.T) {
	t.Parallel()
	for name, list := range indexSpecs() {
		var seen Context
		for _, r := range list {
			if seen&r.contexts != 0 {
				t.Errorf("%s has two rows for %s", name, formatContexts(seen&r.contexts))
			}
			seen |= r.contexts
			switch {
			case r.contexts == 0:
				t.Errorf("%s has no context", name)
			case r.state == Supported && r.set == nil:
				t.Errorf("%s is supported and does nothing", name)
			case (r.state == Ignored || r.state == Refused) && r.reason == "":
				t.Errorf("%s is %s without a reason", name, r.state)
			case r.args == 0 && r.state != Refused:
				t.Errorf("%s takes no number of arguments", name)
			}
		}
	}
}
