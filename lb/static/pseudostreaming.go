package static

import (
	"strconv"
	"strings"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/lb/mp4"
	"github.com/weir-lb/weir/lb/request"
)

// PseudoStreamFunc implements pseudo-streaming: it returns the part of the video o that the request selects.
type PseudoStreamFunc func(r *request.Request, o fileContent) (fileContent, error)

// flvHeader is the FLV file header: version 1, with audio and video.
const flvHeader = "FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00"

// PseudoStreamFLV starts the video at the byte offset in the "start" argument (`flv`).
func PseudoStreamFLV(r *request.Request, o fileContent) (fileContent, error) {
	text, _ := r.QueryArg("start")
	start, err := strconv.ParseUint(string(text), 10, 63)
	if err == nil && start > 0 && int64(start) < o.size {
		o.mp4OrFLVHeader = []byte(flvHeader)
		o.offset = int64(start)
	}
	return o, nil
}

// NewMP4PseudoStreamFunc returns a PseudoStreamFunc that trims the video to the times, in seconds, in the "start" and "end" arguments (`mp4`).
func NewMP4PseudoStreamFunc(s config.MP4Settings) PseudoStreamFunc {
	return func(r *request.Request, o fileContent) (fileContent, error) {
		size := o.size
		if s.Rate > 0 && !r.LimitRateOverridden {
			// The rate limit is derived from the video's bit rate, so skip it if the duration cannot be read.
			if length, err := mp4.Duration(fdReaderAt(o.fd), size, s.MaxMoovSize); err == nil && length > 0 {
				perSecond := float64(size) / length.Seconds()
				r.LimitRateBytesPerSec = max(int64(perSecond*float64(s.Rate)/1000), 1)
				r.LimitRateOverridden = true
				r.LimitRateAfterBytes = int64(perSecond * s.RateAfter.Seconds())
			}
		}
		start, hasStart := queryArgMillis(r, "start")
		end, hasEnd := queryArgMillis(r, "end")
		if !hasStart && (!hasEnd || end == 0) {
			return o, nil
		}
		cut := mp4.TrimOptions{StartMillis: start, StartAtKeyFrame: s.KeyFrame, MaxMoovSize: s.MaxMoovSize}
		if end > start {
			cut.LengthMillis = end - start
		}
		clip, err := cut.Trim(fdReaderAt(o.fd), size)
		o.mp4OrFLVHeader = clip.Header
		o.offset = clip.DataStart
		o.trailingBytesOmitted = size - clip.DataEnd
		o.singleRangeOnly = true
		return o, err
	}
}

// queryArgMillis parses a query argument in seconds and returns milliseconds. Players send any number of decimals.
func queryArgMillis(r *request.Request, name string) (ms uint64, ok bool) {
	text, _ := r.QueryArg(name)
	whole, fraction, _ := strings.Cut(string(text), ".")
	if len(text) == 0 || strings.Trim(fraction, "0123456789") != "" {
		return 0, false
	}
	ms, err := strconv.ParseUint(whole+(fraction + "000")[:3], 10, 63)
	return ms, err == nil
}
