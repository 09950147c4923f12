// Package config parses an nginx-style configuration into a typed model.
//
// Loading has three stages. The lexer splits the text into words (lexer.go). The parser builds a tree of directives and
// expands includes (parser.go). The builder walks the tree and fills plain structs (build.go), driven by tables of
// directive specs (directive.go). A spec lists the blocks in which its directive is allowed, how many arguments it
// takes, and its [State].
//
// expansion.go limits what a few lines can expand to, and files.go the files that they can name.
//
// A spec also marks the arguments that are secret (secret.go), and redact.go keeps those out of all output.
//
// Each feature has one file, such as proxy.go, tls.go or cache.go, with its model types, defaults, table of specs,
// setters and checks. allSpecs joins the tables. Directives that weir does not need are in ignored.go, and those of
// features that it lacks in unsupported.go.
//
// The http and stream blocks can also come from the cluster (sharedload.go), or from a program that builds directives as data
// (generated.go). Both are confined to the files that come with them.
//
// Nodes compare hashes of the parsed directives to detect configuration drift (fingerprint.go, normalize.go).
//
// Settings are inherited by copying. Each http, server, location, if and limit_except block embeds a Settings and a
// ProtocolSettings. A child block starts with a copy of its parent's final settings and then applies its own directives, so
// all simple directives of a block are applied before its child blocks are built. The first occurrence of a list directive
// in a block discards the inherited list. A copy that stays unchanged is replaced with the original (inherit.go).
//
// Arguments that may contain variables are stored unevaluated. Any value that a later stage may reject (an unknown
// variable, a bad regular expression, a missing file) carries the Pos of its directive, so that the error can end with
// "in FILE:LINE" like the errors of this package.
//
// Paths of included files, certificates, keys and CA files are relative to the directory of the main file. Paths of
// logs, roots, the pid file and temporary files are relative to the prefix. This package makes both kinds absolute. It records each file
// with its use (namedfile.go), and [Config.NamedFiles] lists those that the finished model still holds (pathwalk.go).
//
// The package does no I/O except for reading files through Options.
package config
