package config

import (
	"strings"
	"time"
)

// OpenFileCache holds the open_file_cache directives.
type OpenFileCache struct {
	Limits  *OpenFileLimits // nil if open_file_cache is off; blocks that inherit the directive share this pointer, and thus one cache
	Valid   time.Duration   // how long an entry is used before the file is looked up again
	MinUses int             // accesses to a file before its descriptor is kept open
	Errors  bool            // also cache errors from opening files
}

// OpenFileLimits holds the parameters of one open_file_cache directive.
type OpenFileLimits struct {
	Max      int
	Inactive time.Duration
}

func openFileCacheDirectives() []directiveSpec {
	return []directiveSpec{
		httpDirectiveSpec("open_file_cache", args1|args2, downgradeErrorToWarning(setOpenFileCache)),
		httpDirectiveSpec("open_file_cache_valid", args1, downgradeErrorToWarning(secondsSetter(func(s *blockScope) *time.Duration {
			return &s.settings.OpenFileCache.Valid
		}))),
		httpDirectiveSpec("open_file_cache_min_uses", args1, downgradeErrorToWarning(numberSetter(func(s *blockScope) *int {
			return &s.settings.OpenFileCache.MinUses
		}))),
		httpDirectiveSpec("open_file_cache_errors", argsFlag, downgradeErrorToWarning(flagSetter(func(s *blockScope) *bool {
			return &s.settings.OpenFileCache.Errors
		}))),
	}
}

// downgradeErrorToWarning wraps set so that an invalid directive causes only a warning, because earlier weir releases accepted any
// arguments.
func downgradeErrorToWarning(set directiveSetter) directiveSetter {
	return func(s *blockScope, d *Directive) error {
		before := s.settings.OpenFileCache
		if set(s, d) != nil {
			s.settings.OpenFileCache = before
			s.warn(d.Pos, `invalid arguments in "`+d.Name+`" directive, ignored`, `see "weir help `+d.Name+`"`)
		}
		return nil
	}
}

func setOpenFileCache(s *blockScope, d *Directive) error {
	limits := &OpenFileLimits{Inactive: time.Minute}
	off := false
	for _, arg := range d.Args {
		ok := false
		switch name, value, _ := strings.Cut(arg, "="); {
		case arg == "off":
			off = true
			ok = true
		case name == "max":
			limits.Max, ok = parseNumber(value)
		case name == "inactive":
			limits.Inactive, ok = parseTime(value, true)
		}
		if !ok {
			return invalidParam(d, arg)
		}
	}
	switch {
	case off:
		limits = nil
	case limits.Max == 0:
		return directiveError(d, `must have the "max" parameter`)
	}
	s.settings.OpenFileCache.Limits = limits
	return nil
}
