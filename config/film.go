package config

import (
	"time"

	"github.com/weir-lb/weir/config/ascii"
)

// Films says which films of a location may be asked for from a place on.
type Films uint8

// Values of Films.
const (
	FilmsNone Films = iota
	FilmsFLV
	FilmsMP4
)

// FilmSettings is what the `mp4` family says of films that are asked for from a time on.
type FilmSettings struct {
	MaxIndex  int64 // bytes of a film's index that are read at most
	KeyFrame  bool  // pictures begin with a whole one
	Rate      int   // thousandths of a film's own rate at which it is sent; 0: as fast as can be
	RateAfter time.Duration
}

// IsZero tells whether nothing is set.
func (f FilmSettings) IsZero() bool { return f == defaultFilmSettings() }

func defaultFilmSettings() FilmSettings {
	return FilmSettings{MaxIndex: 10 << 20, RateAfter: time.Minute}
}

// filmRows are the directives of films.
func filmRows() []row {
	return []row{
		{name: "flv", in: InLocation, args: args0, set: answer(Location{Films: FilmsFLV})},
		{name: "mp4", in: InLocation, args: args0, set: answer(Location{Films: FilmsMP4})},
		{name: "mp4_buffer_size", in: inHTTPAll, args: args1, state: Meaningless, why: "a film's index is read in one piece", idle: true, set: isSize},
		{name: "mp4_max_buffer_size", in: inHTTPAll, args: args1, set: size(func(s *scope) *int64 { return &s.settings.Film.MaxIndex })},
		{name: "mp4_start_key_frame", in: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Film.KeyFrame })},
		{name: "mp4_limit_rate", in: inHTTPAll, args: args1, set: setFilmRate},
		{name: "mp4_limit_rate_after", in: inHTTPAll, args: args1, set: msec(func(s *scope) *time.Duration { return &s.settings.Film.RateAfter })},
	}
}

// setFilmRate reads how many times as fast as a film runs it is sent.
func setFilmRate(s *scope, d *Directive) error {
	rate := &s.settings.Film.Rate
	switch ascii.ToLower(d.Args[0]) {
	case "off":
		*rate = 0
	case "on":
		*rate = 1100
	default:
		var ok bool
		if *rate, ok = parseFixed(d.Args[0], 3); !ok || *rate == 0 {
			return fail(d, "invalid value")
		}
	}
	return nil
}
