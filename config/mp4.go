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
	MaxMoovSize int64 // maximum bytes of metadata (moov atom) to read
	KeyFrame    bool  // start the video on a key frame
	Rate        int   // rate limit in thousandths of the file's bitrate; 0 is unlimited
	RateAfter   time.Duration
}

func defaultMP4Settings() MP4Settings {
	return MP4Settings{MaxMoovSize: 10 << 20, RateAfter: time.Minute}
}

// mp4Directives returns the directives for MP4 and FLV streaming.
func mp4Directives() []directiveSpec {
	return []directiveSpec{
		{name: "flv", allowedContexts: InLocation, allowedArgs: args0, apply: contentHandlerSetter(Location{PseudoStreaming: PseudoStreamingFLV})},
		{name: "mp4", allowedContexts: InLocation, allowedArgs: args0, apply: contentHandlerSetter(Location{PseudoStreaming: PseudoStreamingMP4})},
		{
			name:                 "mp4_buffer_size",
			allowedContexts:      inHTTPServerLocation,
			allowedArgs:          args1,
			supportLevel:         Ignored,
			supportNote:          "the MP4 metadata buffer is sized automatically",
			suppressNoEffectNote: true,
			apply:                validateSize,
		},
		httpDirectiveSpec("mp4_max_buffer_size", args1, sizeSetter(func(s *blockScope) *int64 { return &s.settings.MP4.MaxMoovSize })),
		httpDirectiveSpec("mp4_start_key_frame", argsFlag, flagSetter(func(s *blockScope) *bool { return &s.settings.MP4.KeyFrame })),
		httpDirectiveSpec("mp4_limit_rate", args1, setMP4LimitRate),
		httpDirectiveSpec("mp4_limit_rate_after", args1, msecSetter(func(s *blockScope) *time.Duration { return &s.settings.MP4.RateAfter })),
	}
}

// setMP4LimitRate parses mp4_limit_rate, a multiple of the file's bitrate.
func setMP4LimitRate(s *blockScope, d *Directive) error {
	rate := &s.settings.MP4.Rate
	switch ascii.ToLower(d.Args[0]) {
	case "off":
		*rate = 0
	case "on":
		*rate = 1100
	default:
		var ok bool
		*rate, ok = parseFixedPoint(d.Args[0], 3)
		if !ok || *rate == 0 {
			return directiveError(d, "invalid value")
		}
	}
	return nil
}
