// Package linux holds the files of weir's Linux packages, except those that configurations include, which are in internal/includes.
package linux

import "github.com/weir-lb/weir/internal/includes"

// StandardInclude returns the packaged file with this name, such as mime.types or fastcgi_params.
//
// Deprecated: Package bundle adds these files to a configuration that lacks them.
func StandardInclude(name string) (text []byte, found bool) { return includes.Standard(name) }
