package reference

// DirectiveUse is a directive in one of the contexts that config.DirectiveSupport lists.
type DirectiveUse struct{ Name, Context string }

// NginxDifferences returns the "Compared with nginx" text of the reference, as Markdown, for the directives that nginx has too.
func NginxDifferences() map[DirectiveUse]string {
	texts := map[DirectiveUse]string{}
	for _, s := range directiveSections() {
		for _, e := range s.entries {
			text := e.nginxDifferences()
			if text == "" || e.attributes["own"] != "" {
				continue
			}
			for _, row := range e.directiveSupport {
				for _, context := range row.In {
					texts[DirectiveUse{Name: e.name, Context: context}] = text
				}
			}
		}
	}
	return texts
}
