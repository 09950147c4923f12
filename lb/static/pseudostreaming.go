package static

import (
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/mp4"
	"github.com/weir-lb/weir/lb/request"
)

// SeekFunc implements pseudo-streaming: it narrows o to the part of a video that the request selects.
type SeekFunc func(r *request.Request, o *fileContent) error

// flvHeader is the FLV file header: version 1, with audio and video.
const flvHeader = "FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00"

// FLV starts the video at the byte offset in the "start" argument (`flv`).
func FLV(r *request.Request, o *fileContent) error {
	text, _ := r.QueryArg("start")
	start, err := strconv.ParseUint(string(text), 10, 63)
	if err == nil && start > 0 && int64(start) < o.info.Size() {
		o.prefix, o.offset = []byte(flvHeader), int64(start)
	}
	return nil
}

// MP4 returns a SeekFunc that trims the video to the times, in seconds, in the "start" and "end" arguments (`mp4`).
func MP4(s config.MP4Settings) SeekFunc {
	return func(r *request.Request, o *fileContent) error {
		size := o.info.Size()
		if s.Rate > 0 && !r.RateOverridden {
			if length, err := mp4.Duration(o.File, size, s.MaxIndex); err == nil && length > 0 { // otherwise not a valid MP4 file
				perSecond := float64(size) / length.Seconds()
				r.RateLimit, r.RateOverridden = max(int64(perSecond*float64(s.Rate)/1000), 1), true
				r.RateAfter = int64(perSecond * s.RateAfter.Seconds())
			}
		}
		start, hasStart := argMillis(r, "start")
		end, hasEnd := argMillis(r, "end")
		if !hasStart && (!hasEnd || end == 0) {
			return nil
		}
		cut := mp4.Cut{Start: start, KeyFrame: s.KeyFrame, MaxMoovSize: s.MaxIndex}
		if end > start {
			cut.Length = end - start
		}
		clip, err := cut.Apply(o.File, size)
		o.prefix, o.offset, o.trimEnd, o.singleRange = clip.Header, clip.From, size-clip.To, true
		return err
	}
}

// argMillis parses a query argument in seconds and returns milliseconds. Players send any number of decimals.
func argMillis(r *request.Request, name string) (ms uint64, ok bool) {
	text, _ := r.QueryArg(name)
	whole, fraction, _ := strings.Cut(string(text), ".")
	if len(text) == 0 || strings.Trim(fraction, "0123456789") != "" {
		return 0, false
	}
	ms, err := strconv.ParseUint(whole+(fraction + "000")[:3], 10, 63)
	return ms, err == nil
}
