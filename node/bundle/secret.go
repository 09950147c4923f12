package bundle

// secretNamePrefix starts the name of the hidden file in which a bundle has the value of a stored secret.
const secretNamePrefix = "/@secret/"

// Secret implements config.SharedConfigFiles.
func (b *Bundle) Secret(name string) (value string, ok bool) {
	if f := b.find(secretNamePrefix + name); f != nil {
		return string(f.Data), true
	}
	return "", false
}
