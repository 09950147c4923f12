package config

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-lb/weir/internal/ascii"
)

// StoredSecretPrefix starts the name of a variable whose value was stored with "weir secret set". A variable of the same name
// that the configuration defines takes precedence.
const StoredSecretPrefix = "secret_"

var storedSecretReference = regexp.MustCompile(`\$(?i:\{` + StoredSecretPrefix + `\w+\}|` + StoredSecretPrefix + `\w+)`)

// storedSecretName returns the name in a match of storedSecretReference.
func storedSecretName(reference string) string {
	return strings.TrimPrefix(ascii.ToLower(strings.Trim(reference, "${}")), StoredSecretPrefix)
}

// storedSecretsIn returns the names of the stored secrets that words refer to.
func storedSecretsIn(words ...string) (names []string) {
	for _, word := range words {
		if !hasVars(word) {
			continue
		}
		for _, reference := range storedSecretReference.FindAllString(word, -1) {
			names = append(names, storedSecretName(reference))
		}
	}
	return names
}

// StoredSecretReferences returns the name in each $secret_NAME of the text of one file, up to its first syntax error.
func StoredSecretReferences(text []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		if !storedSecretReference.Match(DecodeText(text)) {
			return
		}
		for words := range directiveWords(text) {
			for _, name := range storedSecretsIn(words...) {
				if !yield(name) {
					return
				}
			}
		}
	}
}

// resolveStoredSecrets keeps the value of each stored secret that the directives refer to. Package lb reports a missing one,
// because it knows which variables the configuration defines.
func (b *builder) resolveStoredSecrets(list []*Directive) {
	for _, d := range list {
		for _, name := range append(storedSecretsIn(d.Args...), storedSecretsIn(d.Name)...) {
			if value, ok := b.opts.sharedConfigLoader.files.Secret(name); ok {
				b.cfg.storedSecrets[name] = value
			}
		}
		b.resolveStoredSecrets(d.Block)
	}
}

// StoredSecret returns the value of a stored secret that the shared configuration refers to. name is in lower case.
func (c *Config) StoredSecret(name string) (string, error) {
	value, ok := c.storedSecrets[name]
	unknown := fmt.Sprintf("unknown %q variable: ", StoredSecretPrefix+name)
	switch {
	case c.Own == nil:
		return "", errors.New(unknown + `a value from "weir secret set" can be used only in a shared configuration`)
	case !ok:
		return "", errors.New(unknown + `store its value with "weir secret set ` + name + `"`)
	}
	return value, nil
}

// expandStoredSecrets replaces the stored secrets in an argument of d that takes no other variables.
func (b *builder) expandStoredSecrets(d *Directive, arg string) (expanded string, err error) {
	expanded = storedSecretReference.ReplaceAllStringFunc(arg, func(reference string) string {
		d.namesVariables = true
		value, missing := b.cfg.StoredSecret(storedSecretName(reference))
		if missing != nil {
			err = d.Pos.Errorf("%v", missing)
		}
		return value
	})
	return expanded, err
}

// checkLiteralSecretReferences reports each $secret_NAME in a place that takes no variables, such as the key of a map. Its text
// would stand in for the secret, and is known to everyone who can read the files. If no such secret is stored, the text may be
// meant literally, so that is only a warning.
func (b *builder) checkLiteralSecretReferences(list []*Directive) {
	for _, d := range list {
		if d.spec != nil && d.spec.apply == nil { // it has no effect
			continue
		}
		for _, name := range d.literalSecretReferences() {
			msg := `"$` + StoredSecretPrefix + name + `" is not replaced with the secret here, because this place takes no variables`
			if value, isStored := b.cfg.storedSecrets[name]; isStored && value != hiddenSecret { // see RedactedFiles
				b.addError(d.Pos.Errorf("%s", msg))
			} else {
				b.warn(d.Pos, msg, "")
			}
		}
		b.checkLiteralSecretReferences(d.Block)
	}
}

// literalSecretReferences returns the names of the stored secrets that d mentions but does not evaluate.
func (d *Directive) literalSecretReferences() []string {
	if d.namesVariables {
		return nil
	}
	unevaluated := map[string]int{}
	for _, name := range append(storedSecretsIn(d.Args...), storedSecretsIn(d.Name)...) {
		unevaluated[name]++
	}
	if len(unevaluated) == 0 {
		return nil
	}
	for _, arg := range d.argsWithVars {
		for _, name := range storedSecretsIn(arg.Value) {
			unevaluated[name]--
		}
	}
	maps.DeleteFunc(unevaluated, func(_ string, count int) bool { return count <= 0 })
	return slices.Sorted(maps.Keys(unevaluated))
}

// StoredSecretValues returns the values of the stored secrets that the shared configuration refers to.
func (c *Config) StoredSecretValues() iter.Seq[string] { return maps.Values(c.storedSecrets) }
