package config

import (
	"slices"

	"github.com/weir-lb/weir/config/ascii"
)

// MediaTypes are the types of the replies that a filter is for, in lower case; "*" stands for all.
type MediaTypes []string

// Has tells whether the filter is for replies of a type, which is written without parameters.
func (m MediaTypes) Has(kind []byte) bool {
	for _, t := range m {
		if t == "*" || equalLower(t, kind) {
			return true
		}
	}
	return false
}

// equalLower compares text in lower case with text in any.
func equalLower(lower string, text []byte) bool {
	if len(lower) != len(text) {
		return false
	}
	for i, c := range text {
		if 'A' <= c && c <= 'Z' {
			c |= 0x20
		}
		if c != lower[i] {
			return false
		}
	}
	return true
}

// mediaTypes reads the types of charset_types and its kind, to which text/html always belongs.
func mediaTypes(at func(*scope) *MediaTypes) setter {
	return func(s *scope, d *Directive) error {
		list := at(s)
		add(s, d.Name, (*[]string)(list))
		if len(*list) == 0 {
			*list = MediaTypes{"text/html"}
		}
		for _, a := range d.Args {
			a = ascii.ToLower(a)
			switch {
			case a == "*":
				*list = MediaTypes{"*"}
				return nil
			case slices.Equal(*list, MediaTypes{"*"}):
				return nil
			case slices.Contains(*list, a):
				s.warn(d.Pos, `duplicate MIME type "`+a+`"`, "")
			default:
				*list = append(*list, a)
			}
		}
		return nil
	}
}
