package config

import (
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
	"github.com/weir-lb/weir/internal/confine"
)

// Root is the directory of root or alias.
type Root struct {
	Path  Text // directory path; absolute unless it begins with a variable
	Alias bool
	// Prefix is the location path which an alias replaces. It is empty in a
	// regex location, where Path is the whole file name.
	Prefix string
}

// TryFiles is a try_files directive.
type TryFiles struct {
	Pos   Pos
	Files []Text // try_files names, tested in order; a trailing slash tests for a directory
	Code  int    // status to return if no file exists; set if the last argument is =code
	Last  Text   // fallback URI or @name, unless Code is set
}

// setStaticDefaults sets nginx's defaults for serving files.
func (s *Settings) setStaticDefaults(o *Options) {
	s.Root = Root{Path: Text{Value: absPath(o.Prefix, "html")}}
	if o.sharedConfigLoader != nil {
		s.Symlinks.Servable = o.sharedConfigLoader.permissions.Servable
	}
	s.Index = []Text{{Value: "index.html"}}
	s.OpenFileCache = OpenFileCache{Valid: time.Minute, MinUses: 1}
	s.DefaultType = "text/plain"
	s.Types = map[string]string{"html": "text/html", "gif": "image/gif", "jpg": "image/jpeg"}
}

func staticDirectives() []directiveSpec {
	return append(openFileCacheDirectives(), []directiveSpec{
		{name: "root", allowedContexts: inHTTPServerLocationIf, allowedArgs: args1, apply: setRoot},
		{name: "alias", allowedContexts: InLocation, allowedArgs: args1, apply: setAlias},
		{
			name:            "index",
			allowedContexts: inHTTPServerLocation,
			allowedArgs:     args1OrMore,
			repeatable:      true,
			apply:           setIndex,
			supportNote:     `a file name with a ".." segment returns 404; use root or alias to reach another directory`,
		},
		httpDirectiveSpec("disable_symlinks", args1|args2, setSymlinks),
		httpDirectiveSpec("default_type", args1, stringSetter(func(s *blockScope) *string { return &s.settings.DefaultType })),
		repeatableHTTPSpec("types", args0|argsBlock, setTypes),
		{name: "try_files", allowedContexts: InServer | InLocation, allowedArgs: args2OrMore, apply: setTryFiles,
			supportNote: `a file name with a ".." segment is treated as missing, and returns 404 if it is the fallback; ` +
				`use root or alias to reach another directory`},
	}...)
}

func setRoot(s *blockScope, d *Directive) error {
	if s.seenDirectives["alias"] {
		return directiveError(d, `is duplicate, "alias" directive was specified earlier`)
	}
	s.settings.Root = Root{Path: s.pathText(d)}
	return nil
}

func setAlias(s *blockScope, d *Directive) error {
	if s.seenDirectives["root"] {
		return directiveError(d, `is duplicate, "root" directive was specified earlier`)
	}
	if s.location.Kind == MatchNamed {
		return d.Pos.Errorf(`the "alias" directive cannot be used inside the named location`)
	}
	r := Root{Path: s.pathText(d), Alias: true}
	if s.location.hasLiteralPath() {
		r.Prefix = s.location.Pattern
	}
	s.settings.Root = r
	return nil
}

// pathText returns the argument as a path that may begin with a variable. It keeps a trailing slash, which is
// significant for alias.
func (s *blockScope) pathText(d *Directive) Text {
	t := d.argText(0)
	if !strings.HasPrefix(t.Value, "/") && !strings.HasPrefix(t.Value, "$") {
		t.Value = s.cfg.Prefix + t.Value
	}
	s.checkServable(t.Value)
	return t
}

// setIndex parses index file names. Only the last should be absolute.
func setIndex(s *blockScope, d *Directive) error {
	for i, a := range d.Args {
		if a == "" {
			return d.Pos.Errorf(`index "%s" in "index" directive is invalid`, a)
		}
		if strings.HasPrefix(a, "/") && i < len(d.Args)-1 {
			s.warn(d.Pos, "only the last index in \"index\" directive should be absolute", "")
		}
		appendOverridingInherited(s, d.Name, &s.settings.Index, d.argText(i))
	}
	return nil
}

// setTypes parses a types block. Each line is a media type and its extensions.
func setTypes(s *blockScope, d *Directive) error {
	if s.markDirectiveSeen("list types") {
		s.settings.Types = map[string]string{}
	}
	for _, line := range d.Block {
		if line.Open {
			return line.Pos.Errorf(`unexpected "{"`)
		}
		for _, ext := range line.Args {
			ext = ascii.ToLower(ext)
			if old, ok := s.settings.Types[ext]; ok {
				s.warn(line.Pos, `duplicate extension "`+ext+`", content type: "`+line.Name+`", previous content type: "`+old+`"`, "")
			}
			s.settings.Types[ext] = line.Name
		}
	}
	return nil
}

func setTryFiles(s *blockScope, d *Directive) error {
	t := &TryFiles{Pos: d.Pos}
	for i := range d.Args[:len(d.Args)-1] {
		t.Files = append(t.Files, d.argText(i))
	}
	t.Last = d.argText(len(d.Args) - 1)
	if code, ok := strings.CutPrefix(t.Last.Value, "="); ok {
		n, ok := parseNumber(code)
		if !ok || n > 999 {
			return d.Pos.Errorf(`invalid code "=%s"`, code)
		}
		t.Code = n
		t.Last = Text{}
	}
	if s.location != nil {
		s.location.TryFiles = t
	} else {
		s.server.TryFiles = t
	}
	return nil
}

// SymlinkPolicy holds disable_symlinks, which restricts symbolic links in the path of a file.
type SymlinkPolicy struct {
	Rule SymlinkRule
	From Text // from= parameter: a path prefix in which symlinks are not checked
	// Servable holds the only directories from which the cluster's shared configuration may serve files; symlinks
	// cannot lead outside them. It is nil for a local configuration.
	Servable *confine.Dirs
}

// SymlinkRule is the first argument of disable_symlinks.
type SymlinkRule uint8

// Rules of disable_symlinks.
const (
	SymlinksFollowed    SymlinkRule = iota // disable_symlinks off
	SymlinksRefused                        // disable_symlinks on
	SymlinksIfSameOwner                    // if_not_owner: only links with the same owner as their target
)

func setSymlinks(s *blockScope, d *Directive) error {
	l := SymlinkPolicy{Servable: s.settings.Symlinks.Servable}
	given := ""
	for i, a := range d.Args {
		rule, ok := lookupKeywordExact([]keywordValue[SymlinkRule]{
			{"off", SymlinksFollowed},
			{"on", SymlinksRefused},
			{"if_not_owner", SymlinksIfSameOwner},
		}, a)
		switch {
		case ok && given != "":
			return d.Pos.Errorf(`duplicate parameters "%s %s"`, given, a)
		case ok:
			l.Rule = rule
			given = a
		case strings.HasPrefix(a, "from="):
			l.From = d.argText(i)
			l.From.Value = strings.TrimPrefix(a, "from=")
		default:
			return invalidParam(d, a)
		}
	}
	switch {
	case given == "":
		return d.Pos.Errorf(`"disable_symlinks" must have "off", "on" or "if_not_owner" parameter`)
	case given == "off" && l.From.Value != "":
		return d.Pos.Errorf(`"from=" cannot be used with "off" parameter`)
	}
	s.settings.Symlinks = l
	return nil
}
