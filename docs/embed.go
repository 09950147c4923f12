// Package docs embeds the manual for `weir help`.
package docs

import "embed"

// Pages holds the Markdown files of this directory, and the list of former pages and sections.
//
//go:embed README.md guides/*.md reference/*.md reference/directives/*.md internals/*.md
var Pages embed.FS
