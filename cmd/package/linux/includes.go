// Package linux holds the files of weir's Linux packages. The program embeds those that configurations include.
package linux

import "embed"

//go:embed mime.types params
var includes embed.FS

// StandardInclude returns the packaged file with this name, such as mime.types or fastcgi_params.
func StandardInclude(name string) (text []byte, found bool) {
	path := "params/" + name
	if name == "mime.types" {
		path = name
	}
	text, err := includes.ReadFile(path)
	return text, err == nil
}
