// Package includes holds the standard files that configurations include. The packages install them, and the program embeds them.
package includes

import "embed"

//go:embed mime.types params
var files embed.FS

// Standard returns the packaged file with this name, such as mime.types or fastcgi_params.
func Standard(name string) (text []byte, found bool) {
	path := "params/" + name
	if name == "mime.types" {
		path = name
	}
	text, err := files.ReadFile(path)
	return text, err == nil
}
