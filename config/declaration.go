package config

// declaration is the key of a named object declared in a block. Indexing declarations keeps load time linear.
type declaration struct {
	block      *HTTP
	kind, name string
}

// declare records v under a name, unless the name is taken.
func declare[T any](b *builder, in *HTTP, kind, name string, v *T) {
	if key := (declaration{in, kind, name}); b.declarations[key] == nil {
		b.declarations[key] = v
	}
}

// findDeclared returns the first object declared under name, or nil.
func findDeclared[T any](b *builder, in *HTTP, kind, name string) *T {
	v, _ := b.declarations[declaration{in, kind, name}].(*T)
	return v
}
