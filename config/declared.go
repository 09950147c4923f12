package config

// declaration identifies something that a block declares by name. An index of them keeps the load time linear.
type declaration struct {
	in         *HTTP
	kind, name string
}

// declare records v under a name, unless the name is taken.
func declare[T any](b *builder, in *HTTP, kind, name string, v *T) {
	if key := (declaration{in, kind, name}); b.declarations[key] == nil {
		b.declarations[key] = v
	}
}

// declared returns what was first declared under a name, or nil.
func declared[T any](b *builder, in *HTTP, kind, name string) *T {
	v, _ := b.declarations[declaration{in, kind, name}].(*T)
	return v
}
