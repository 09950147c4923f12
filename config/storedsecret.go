package config

import (
	"regexp"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// StoredSecretPrefix starts the name of a variable whose value was stored with "weir secret set". A variable of the same name
// that the configuration defines takes precedence.
const StoredSecretPrefix = "secret_"

var storedSecretReference = regexp.MustCompile(`(?i)\$\{?` + StoredSecretPrefix + `(\w+)`)

// resolveStoredSecrets keeps the value of each stored secret that the directives refer to. Package lb reports a missing one,
// because it knows which variables the configuration defines.
func (b *builder) resolveStoredSecrets(list []*Directive) {
	for _, d := range list {
		for _, arg := range d.Args {
			if !strings.Contains(arg, "$") {
				continue
			}
			for _, match := range storedSecretReference.FindAllStringSubmatch(arg, -1) {
				name := ascii.ToLower(match[1])
				if value, ok := b.opts.sharedConfigLoader.files.Secret(name); ok {
					b.cfg.storedSecrets[name] = value
				}
			}
		}
		b.resolveStoredSecrets(d.Block)
	}
}

// StoredSecret returns the value of a stored secret that the shared configuration refers to. name is in lower case.
func (c *Config) StoredSecret(name string) (value string, ok bool) {
	value, ok = c.storedSecrets[name]
	return value, ok
}
