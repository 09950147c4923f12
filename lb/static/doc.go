// Package static serves files. It maps request paths to the file system (`root`, `alias`, `index`, `try_files`),
// determines content types, and sends whole files, byte ranges and directory listings.
//
// Package request evaluates conditional and Range headers. Where the RFC leaves a choice or nginx deviates from it,
// files are served as in nginx.
//
// To prevent path traversal, ".." segments are rejected even if they come from a variable or from stripping an alias
// prefix.
package static
