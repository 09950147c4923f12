package config

import (
	"bytes"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// The texts that are shown in place of a secret.
const (
	hiddenSecret    = "(hidden)"
	hiddenNewSecret = "(hidden:new)" // in a diff, for a secret that the earlier file does not have
)

var pemPrivateKey = regexp.MustCompile(`(?s)(-----BEGIN [A-Z ]*PRIVATE KEY-----).*?(-----END [A-Z ]*PRIVATE KEY-----|\z)`)

func redactPEM(text []byte) []byte {
	return pemPrivateKey.ReplaceAll(text, []byte("$1 "+hiddenSecret+" $2"))
}

// RedactPrivateKeys returns text without the contents of its PEM private keys.
func RedactPrivateKeys(text string) string { return string(redactPEM([]byte(text))) }

// Redactor removes the secrets from configuration files. A file need not be valid.
type Redactor struct {
	flow  *SecretFlow  // nil if each text stands alone
	block scannedBlock // the block that includes the file
}

// NewRedactor returns a Redactor for a file that stands alone. [SecretFlow.Redactor] follows variables through several.
func NewRedactor() *Redactor { return &Redactor{} }

// Redact returns the text of a configuration file without its secrets.
func (r *Redactor) Redact(text []byte) []byte {
	return r.replaceSecrets(text, func(string) string { return hiddenSecret })
}

// RedactChange redacts two versions of a file for a diff, so that a line still differs if only its secret does.
func (r *Redactor) RedactChange(before, after []byte) (redactedBefore, redactedAfter []byte) {
	known := map[string]bool{}
	redactedBefore = r.replaceSecrets(before, func(secret string) string {
		known[secret] = true
		return hiddenSecret
	})
	redactedAfter = r.replaceSecrets(after, func(secret string) string {
		if known[secret] || len(known) == 0 {
			return hiddenSecret
		}
		return hiddenNewSecret
	})
	return redactedBefore, redactedAfter
}

func (r *Redactor) replaceSecrets(text []byte, replacement func(secret string) string) []byte {
	text = redactPEM(DecodeText(text))
	if bytes.IndexByte(text, 0) >= 0 { // it is no text, so its secrets cannot be found
		return []byte(replacement(string(text)) + "\n")
	}
	var out []byte
	copied := 0
	for _, secret := range r.findSecrets(convertLoneCRs(text)) {
		if secret.start < copied {
			continue
		}
		out = append(out, text[copied:secret.start]...)
		out = append(out, replacement(secret.text)...)
		copied = secret.start + len(secret.text)
	}
	return append(out, text[copied:]...)
}

// findSecrets returns the secrets in a file, in order. It includes those of directives that are commented out. One may lie within
// the one before.
func (r *Redactor) findSecrets(text []byte) (secrets []rawWord) {
	flow := r.flow
	if flow == nil {
		flow = NewSecretFlow(File{Text: text})
	}
	scanDirectives(text, r.block, func(words []rawWord, block scannedBlock) {
		secrets = append(secrets, flow.secretValues(words, block)...)
		args := textsOf(words[1:])
		for i, arg := range words[1:] {
			if secret := flow.finders.find(words[0].text, args, i); secret != "" {
				secrets = append(secrets, rawWord{text: secret, start: arg.start + strings.LastIndex(arg.text, secret)})
			}
		}
	})
	slices.SortStableFunc(secrets, func(a, b rawWord) int { return a.start - b.start })
	return secrets
}

// A message may quote a secret in part, so secretPrefixLen bytes identify it. A shorter secret may also be an ordinary word,
// so it counts only where a value starts, and not at all below minQuotedSecretLen bytes.
const minQuotedSecretLen, secretPrefixLen = 6, 10

// filesWithOwn returns c's files, and those of the node's own configuration.
func (c *Config) filesWithOwn() []File {
	if c.Own == nil {
		return c.Files
	}
	return slices.Concat(c.Files, c.Own.Files)
}

// secrets returns the secrets in c's files.
func (c *Config) secrets() (list []rawWord) {
	files := c.filesWithOwn()
	flow := NewSecretFlow(files...)
	for _, f := range files {
		list = append(list, flow.Redactor(f.Name).findSecrets(f.Text)...)
	}
	return list
}

// variableSecrets returns those of c's secrets that are values of variables.
func (c *Config) variableSecrets() (list []rawWord) {
	if !c.hasVariableInSecret { // it saves most reloads the scans
		return nil
	}
	flow := NewSecretFlow(c.Files...)
	for _, f := range c.Files {
		scanDirectives(f.Text, flow.Redactor(f.Name).block, func(words []rawWord, block scannedBlock) {
			list = append(list, flow.secretValues(words, block)...)
		})
	}
	return list
}

// messageRedactor returns a function that removes c's secrets from a message.
func (c *Config) messageRedactor() func(string) string {
	forms := map[string]bool{}
	for _, secret := range c.secrets() {
		value := unescape([]byte(secret.text))
		for _, form := range []string{secret.text, value, strings.TrimPrefix(filepath.Clean(value), "/")} {
			quoted := strconv.Quote(form)
			forms[form] = true
			forms[quoted[1:len(quoted)-1]] = true
		}
	}
	return func(msg string) string { return RedactPrivateKeys(hideQuotations(msg, forms)) }
}

// hideQuotations replaces each secret in msg, and each beginning of one that has at least secretPrefixLen bytes.
func hideQuotations(msg string, secrets map[string]bool) string {
	hidden := make([]bool, len(msg))
	for secret := range secrets {
		if len(secret) < minQuotedSecretLen {
			continue
		}
		prefix := secret[:min(len(secret), secretPrefixLen)]
		for start := 0; ; start++ {
			i := strings.Index(msg[start:], prefix)
			if i < 0 {
				break
			}
			start += i
			startsValue := start > 0 && strings.IndexByte(`":=/`, msg[start-1]) >= 0
			if len(secret) < secretPrefixLen && !startsValue {
				continue
			}
			for n := 0; n < len(secret) && start+n < len(msg) && msg[start+n] == secret[n]; n++ {
				hidden[start+n] = true
			}
		}
	}
	return replaceHidden(msg, hidden)
}

// replaceHidden replaces each run of hidden bytes in msg.
func replaceHidden(msg string, hidden []bool) string {
	var out strings.Builder
	for i := range len(msg) {
		switch {
		case !hidden[i]:
			out.WriteByte(msg[i])
		case i == 0 || !hidden[i-1]:
			out.WriteString(hiddenSecret)
		}
	}
	return out.String()
}

// redactDiagnostics removes the secrets from c's errors and warnings.
func (c *Config) redactDiagnostics() {
	if len(c.Errors)+len(c.Warnings) == 0 {
		return
	}
	redact := c.messageRedactor()
	for _, e := range c.Errors {
		e.Msg = redact(e.Msg)
	}
	for i := range c.Warnings {
		c.Warnings[i].Msg = redact(c.Warnings[i].Msg)
	}
}

// RedactError returns err without c's secrets in its message. Every stage that uses the files of a configuration passes its
// errors through it, because a key may have been written in place of a file name.
func (c *Config) RedactError(err error) error {
	if err == nil {
		return nil
	}
	msg := c.messageRedactor()(err.Error())
	if msg == err.Error() {
		return err
	}
	return &Error{Msg: msg}
}

// RedactedFiles is a version of the shared configuration whose files have been through a [Redactor]. It can be loaded to test
// it, but must not be served.
type RedactedFiles struct{ SharedConfigFiles }

// Data implements SharedConfigFiles. It provides an empty file for a name that was taken for a key.
func (f RedactedFiles) Data(name string) (packedName string, data []byte, err error) {
	if filepath.Base(name) == hiddenSecret {
		return hiddenSecret, nil, nil
	}
	return f.SharedConfigFiles.Data(name)
}

// Secret implements SharedConfigFiles. It provides "(hidden)" for every stored secret.
func (RedactedFiles) Secret(string) (value string, ok bool) { return hiddenSecret, true }

// checkSecretArgs rejects text that was copied from weir's output, whose placeholders would become secrets that everyone
// knows. It also explains a key that is written in place of a file name.
func (b *builder) checkSecretArgs(tree []*Directive) {
	if v := b.opts.sharedConfigLoader; v != nil {
		if _, redacted := v.files.(RedactedFiles); redacted {
			return
		}
	}
	c := secretArgChecker{
		builder: b,
		finders: indexSecretFinders(),
		flow:    sync.OnceValue(func() *SecretFlow { return NewSecretFlow(b.cfg.Files...) }),
		seen:    map[secretArgKey]bool{},
	}
	c.checkBlock(tree, scannedBlock{})
}

type secretArgChecker struct {
	*builder
	finders secretFinders
	flow    func() *SecretFlow
	seen    map[secretArgKey]bool // thousands of servers may repeat a directive
}

type secretArgKey struct{ directive, firstArg, arg string }

func (c *secretArgChecker) checkBlock(list []*Directive, block scannedBlock) {
	for _, d := range list {
		for i, arg := range d.Args {
			c.noteVariableInSecret(d, i)
			hasPlaceholder := strings.Contains(arg, hiddenSecret) || strings.Contains(arg, hiddenNewSecret)
			switch {
			case hasPlaceholder && c.isSecret(d, i, block):
				err := d.Pos.Errorf(`the secret in "%s" is a marker from the output of weir`, d.Name)
				err.Hint = "write the real value"
				c.addError(err)
			case strings.HasSuffix(d.Name, "ssl_certificate_key") && strings.HasPrefix(arg, "-----BEGIN"):
				c.warn(d.Pos, `"`+d.Name+`" has a key in place of a file name`, `write "data:" before the key`)
			}
		}
		inner := scannedBlock{}
		if definesTable(d.Name) {
			inner = blockOpenedBy(wordsOf(d))
		}
		c.checkBlock(d.Block, inner)
	}
}

func (c *secretArgChecker) isSecret(d *Directive, i int, block scannedBlock) bool {
	return c.finders.find(d.Name, d.Args, i) != "" || len(c.flow().secretValues(wordsOf(d), block)) > 0
}

func (c *secretArgChecker) noteVariableInSecret(d *Directive, i int) {
	if c.cfg.hasVariableInSecret || !strings.Contains(d.Args[i], "$") {
		return
	}
	key := secretArgKey{directive: d.Name, firstArg: d.Args[0], arg: d.Args[i]}
	if !c.seen[key] {
		c.seen[key] = true
		c.cfg.hasVariableInSecret = len(c.finders.variablesInSecret(d.Name, d.Args, i)) > 0
	}
}

// wordsOf returns the name and the arguments of d, without offsets.
func wordsOf(d *Directive) []rawWord {
	words := []rawWord{{text: d.Name}}
	for _, arg := range d.Args {
		words = append(words, rawWord{text: arg})
	}
	return words
}
