package config

import "strings"

// ErrorPage is the error_page entry for one status code. The first entry for a code wins.
type ErrorPage struct {
	Pos  Pos
	Code int
	// Response is the status code to send: 0 keeps the original, and -1 uses the page's own status ("=" without a
	// number).
	Response int
	Page     Text // URI, URL or @name
}

func errorPageDirectives() []directiveSpec {
	return []directiveSpec{
		{name: "error_page", allowedContexts: inHTTPServerLocationIf, allowedArgs: args2OrMore, repeatable: true, apply: setErrorPage},
		httpDirectiveSpec("recursive_error_pages", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.RecursiveErrorPages })),
	}
}

// setErrorPage parses "code... [=[response]] page" into one entry per code.
func setErrorPage(s *blockScope, d *Directive) error {
	last := len(d.Args) - 1
	codes := d.Args[:last]
	response := 0
	if eq, ok := strings.CutPrefix(d.Args[last-1], "="); ok {
		codes = d.Args[:last-1]
		response = -1
		if len(codes) == 0 {
			return d.Pos.Errorf(`invalid value "%s"`, d.Args[0])
		}
		if eq != "" {
			response, ok = parseNumber(eq)
			if !ok {
				return d.Pos.Errorf(`invalid value "=%s"`, eq)
			}
		}
	}
	for _, c := range codes {
		code, ok := parseNumber(c)
		if !ok || code == 499 {
			return d.Pos.Errorf(`invalid value "%s"`, c)
		}
		if code < 300 || code > 599 {
			return d.Pos.Errorf(`value "%s" must be between 300 and 599`, c)
		}
		e := ErrorPage{Pos: d.Pos, Code: code, Response: response, Page: d.argText(last)}
		if response == 0 && code >= 494 && code <= 497 {
			// Codes 494 to 497 are nginx's internal codes for bad requests; clients receive 400.
			e.Response = 400
		}
		appendOverridingInherited(s, d.Name, &s.settings.ErrorPages, e)
	}
	return nil
}
