package bundle

import (
	"maps"
	"slices"

	"github.com/weir-lb/weir/config"
)

// Secret implements config.SharedConfigFiles.
func (b *Bundle) Secret(name string) (value string, ok bool) {
	value, ok = b.Secrets[name]
	return value, ok
}

// SecretNames returns the sorted names of the stored secrets that the files refer to, whether or not they exist.
func (b *Bundle) SecretNames() []string {
	names := map[string]bool{}
	for _, f := range b.Files {
		if hasOversizedDirective(f.text()) {
			continue
		}
		for name := range config.StoredSecretReferences(f.Data) {
			names[name] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}
