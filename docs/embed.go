// Package docs embeds the manual for `weir help`.
package docs

import "embed"

// Pages holds the Markdown files of this directory.
//
//go:embed README.md guides/*.md reference/*.md reference/directives/*.md internals/*.md
var Pages embed.FS
