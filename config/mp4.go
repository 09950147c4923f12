package config

import (
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// PseudoStreaming selects MP4 or FLV seeking (`?start=`) for a location.
type PseudoStreaming uint8

// Values of PseudoStreaming.
const (
	PseudoStreamingNone PseudoStreaming = iota
	PseudoStreamingFLV
	PseudoStreamingMP4
)

// MP4Settings holds the mp4_* directives.
type MP4Settings struct {
	MaxIndex  int64 // maximum bytes of metadata (moov atom) to read
	KeyFrame  bool  // start the video on a key frame
	Rate      int   // rate limit in thousandths of the file's bitrate; 0 is unlimited
	RateAfter time.Duration
}

// IsZero reports whether all settings have their default values.
func (f MP4Settings) IsZero() bool { return f == defaultMP4Settings() }

func defaultMP4Settings() MP4Settings {
	return MP4Settings{MaxIndex: 10 << 20, RateAfter: time.Minute}
}

// mp4Directives returns the directives for MP4 and FLV streaming.
func mp4Directives() []directiveSpec {
	return []directiveSpec{
		{name: "flv", contexts: InLocation, args: args0, set: setHandler(Location{Films: PseudoStreamingFLV})},
		{name: "mp4", contexts: InLocation, args: args0, set: setHandler(Location{Films: PseudoStreamingMP4})},
		{name: "mp4_buffer_size", contexts: inHTTPAll, args: args1, state: Ignored, reason: "a film's index is read in one piece", silent: true, set: validateSize},
		{name: "mp4_max_buffer_size", contexts: inHTTPAll, args: args1, set: size(func(s *scope) *int64 { return &s.settings.Film.MaxIndex })},
		{name: "mp4_start_key_frame", contexts: inHTTPAll, args: argsFlag, set: flag(func(s *scope) *bool { return &s.settings.Film.KeyFrame })},
		{name: "mp4_limit_rate", contexts: inHTTPAll, args: args1, set: setMP4LimitRate},
		{name: "mp4_limit_rate_after", contexts: inHTTPAll, args: args1, set: msec(func(s *scope) *time.Duration { return &s.settings.Film.RateAfter })},
	}
}

// setMP4LimitRate parses mp4_limit_rate, a multiple of the file's bitrate.
func setMP4LimitRate(s *scope, d *Directive) error {
	rate := &s.settings.Film.Rate
	switch ascii.ToLower(d.Args[0]) {
	case "off":
		*rate = 0
	case "on":
		*rate = 1100
	default:
		var ok bool
		if *rate, ok = parseFixedPoint(d.Args[0], 3); !ok || *rate == 0 {
			return directiveError(d, "invalid value")
		}
	}
	return nil
}
