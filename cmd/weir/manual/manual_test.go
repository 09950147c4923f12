package manual

import (
	"strings"
	"testing"
	"testing/fstest"
)

func load(t *testing.T, pages map[string]string) *Manual {
	t.Helper()
	files := fstest.MapFS{}
	for name, text := range pages {
		files[name+".md"] = &fstest.MapFile{Data: []byte(text)}
	}
	m, err := Load(files)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestSearchStrictly(t *testing.T) {
	t.Parallel()
	m := load(t, map[string]string{
		"README":       "# Contents\n\n| Page | Covers |\n|---|---|\n| [TLS](guides/d.md) | Let's Encrypt |",
		"guides/a":     "# Proxy\n\nIt may retry. See [more](target.md).\n\n## Limit the upload rate\n\n`proxy_pass` passes WebSockets.",
		"guides/b":     "# Servers\n\n## Retrying\n\n## Rate limiting by client\n\n## Retry a request that was logged",
		"guides/c":     "# Retries",
		"guides/d":     "# TLS\n\n## Keys",
		"internals/aa": "# Quorum",
		"reference/bb": "# Quorum",
	})
	for query, want := range map[string]string{
		"retry":               "guides/c, guides/b retry-a-request-that-was-logged, guides/a",
		"RETRIED":             "guides/c, guides/b retrying, guides/a",
		"quorum":              "reference/bb, internals/aa",
		"rate limits":         "guides/b rate-limiting-by-client, guides/a limit-the-upload-rate",
		"letsencrypt":         "guides/d",
		"web socket":          "guides/a limit-the-upload-rate",
		"how do I log retry?": "guides/b retry-a-request-that-was-logged",
		"tls key":             "guides/d keys",
		"proxy_pass":          "guides/a limit-the-upload-rate",
		"proxy_passes":        "",
		"retry quorum":        "",
		"target":              "",
		"the":                 "",
		"":                    "",
	} {
		var found []string
		for _, s := range m.SearchStrictly(query) {
			found = append(found, strings.TrimPrefix(s.Command(), "weir help "))
		}
		if got := strings.Join(found, ", "); got != want {
			t.Errorf("SearchStrictly(%q) = %q, want %q", query, got, want)
		}
	}
}

func TestSearchRanksExactWordsFirst(t *testing.T) {
	t.Parallel()
	m := load(t, map[string]string{
		"guides/a":    "# Keepalive\n\nA pool has keepalive connections.\n\n## Many cores",
		"guides/b":    "# Pools\n\nA pool has keepalive connections.",
		"reference/c": "# Pairs\n\n## Other programs\n\nA pool of keepalived needs no CORS header.",
	})
	for query, want := range map[string]string{
		"keepalived":  "reference/c",
		"keepalives":  "guides/a",
		"keep alive":  "guides/a",
		"cors":        "reference/c",
		"core":        "guides/a",
		"cors header": "reference/c",
	} {
		if got := m.Search(query)[0].Page.Name; got != want {
			t.Errorf("Search(%q) finds %s first, want %s", query, got, want)
		}
	}
}

func TestSearchCompletesAndOmitsWords(t *testing.T) {
	t.Parallel()
	m := load(t, map[string]string{
		"guides/a": "# PostgreSQL\n\nPostgreSQL has a primary.",
		"guides/b": "# Postfix\n\nA POST needs a certificate.",
		"guides/c": "# Certificates\n\nA certificate for the primary domain.",
	})
	for query, want := range map[string]string{
		"postgres":                    "guides/a",
		"pos":                         "guides/a", // the most frequent completion
		"post":                        "guides/b", // a whole word is not completed
		"postg prim":                  "guides/a guides/c",
		"certificate postfix":         "guides/b guides/c", // all words come first
		"primary xyzzy postgresql":    "guides/a",
		"primary xyzzy plugh":         "",
		"certificate domain xyzzy zz": "guides/c",
	} {
		var found []string
		for _, s := range m.Search(query) {
			found = append(found, s.Page.Name)
		}
		if got := strings.Join(found, " "); got != want {
			t.Errorf("Search(%q) = %q, want %q", query, got, want)
		}
	}
}

// samplePage has a tilde for each backquote.
const samplePage = `# Title

## Use ~a/b~

## Use ~a/b~

<!-- hidden -->

1. Read **this** [page](../reference/x.md#y), the [example](../../examples/a.conf) and
   [the end](#end). ~[a](b) **c**~ is code, and [this] is [a URL](https://example.com/). ![A diagram](a.svg)

   ~~~sh
   # not a heading
     indented
   ~~~

2. Two
3. Three

### Table

| Name | Default | Note |
|---|---|---|
| ~a\|b~ | 1 | |

~~~sh
cat <<EOF
EOF
~~~

## End
`

func TestRenderSection(t *testing.T) {
	t.Parallel()
	const want = `Title > Use a/b
===============

1. Read this page[1], the example[2] and the end[3]. ~[a](b) **c**~ is code, and
   [this] is a URL[4]. (Figure: A diagram)

       # not a heading
         indented

2. Two
3. Three

Table
-----

  ~a|b~
      Default: 1

cat <<EOF
EOF

[1] weir help reference/x y
[2] examples/a.conf in weir's source
[3] weir help guides/sample end
[4] https://example.com/
`
	page := parsePage("guides/sample", strings.ReplaceAll(samplePage, "~", "`"))
	if got := strings.ReplaceAll(page.Section("use-ab-1").Render(), "`", "~"); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

// FuzzPage checks that any text can be rendered and searched, and that a page is found by each of its headings.
func FuzzPage(f *testing.F) {
	f.Add(strings.ReplaceAll(samplePage, "~", "`"), "table")
	f.Add("|\n|a|b\n#\n- ![`\\", "_ ing")
	f.Fuzz(func(t *testing.T, text, query string) {
		m := load(t, map[string]string{ContentsPage: text, "guides/sample": text})
		m.Search(query)
		for _, s := range m.Page("guides/sample").sections {
			if got := s.Render(); !strings.Contains(got, s.Heading) {
				t.Errorf("section %q is rendered as %q", s.Heading, got)
			}
			if len(splitWords(s.Heading)) > 0 && len(m.Search(s.Heading)) != 1 {
				t.Errorf("the heading %q does not find its page", s.Heading)
			}
		}
	})
}
