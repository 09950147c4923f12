package request

import (
	"bytes"
	"time"
)

// ParseDate parses an HTTP date in any of its three formats (RFC 9110, 5.6.7). It ignores everything after a semicolon,
// because old browsers add "; length=" to If-Modified-Since.
func ParseDate(b []byte) (t time.Time, ok bool) {
	b, _, _ = bytes.Cut(b, []byte(";"))
	t, ok = parseFixdate(b)
	if ok {
		return t, true
	}
	for _, form := range []string{time.RFC850, time.ANSIC} {
		if t, err := time.Parse(form, string(b)); err == nil {
			return t.UTC(), true
		}
	}
	return t, false
}

// parseFixdate parses "Sun, 06 Nov 1994 08:49:37 GMT" without allocating.
func parseFixdate(b []byte) (t time.Time, ok bool) {
	if len(b) != 29 || string(b[3:5]) != ", " || string(b[25:]) != " GMT" {
		return t, false
	}
	if separators := [...]byte{b[7], b[11], b[16], b[19], b[22]}; string(separators[:]) != "   ::" {
		return t, false
	}
	month := time.Month(0)
	for m := time.January; m <= time.December; m++ {
		if string(b[8:11]) == m.String()[:3] {
			month = m
		}
	}
	day, ok1 := parseDigits(b[5:7])
	year, ok2 := parseDigits(b[12:16])
	hour, ok3 := parseDigits(b[17:19])
	minute, ok4 := parseDigits(b[20:22])
	second, ok5 := parseDigits(b[23:25])
	validDate := month != 0 && ok1 && ok2
	numericTime := ok3 && ok4 && ok5
	timeInRange := hour <= 23 && minute <= 59 && second <= 59
	if !validDate || !numericTime || !timeInRange {
		return t, false
	}
	t = time.Date(year, month, day, hour, minute, second, 0, time.UTC)
	return t, t.Day() == day // reject days that the month does not have
}

func parseDigits(b []byte) (n int, ok bool) {
	for _, c := range b {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = 10*n + int(c-'0')
	}
	return n, true
}
