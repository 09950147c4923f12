package config

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/weir-lb/weir/internal/ascii"
)

// parseNumber parses an unsigned decimal number.
func parseNumber(s string) (int, bool) {
	if s == "" || strings.Trim(s, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.Atoi(s)
	return n, err == nil
}

// parseSize parses a byte count with an optional k or m suffix.
func parseSize(s string) (int64, bool) { return parseByteCount(s, "kKmM") }

// parseOffset parses a byte count with an optional k, m or g suffix.
func parseOffset(s string) (int64, bool) { return parseByteCount(s, "kKmMgG") }

func parseByteCount(s, suffixes string) (int64, bool) {
	scale := int64(1)
	if n := len(s); n > 0 && strings.IndexByte(suffixes, s[n-1]) >= 0 {
		switch s[n-1] {
		case 'k', 'K':
			scale = 1 << 10
		case 'm', 'M':
			scale = 1 << 20
		default:
			scale = 1 << 30
		}
		s = s[:n-1]
	}
	n, ok := parseNumber(s)
	if !ok || int64(n) > math.MaxInt64/scale {
		return 0, false
	}
	return int64(n) * scale, true
}

const day = 24 * time.Hour

// parseTimeUnit parses the time unit at the start of s and returns its duration, its rank (higher for larger units) and its
// length in bytes. Ranks must decrease within a value, as in "1h30m".
func parseTimeUnit(s string) (unit time.Duration, rank, length int) {
	if strings.HasPrefix(s, "ms") {
		return time.Millisecond, 1, 2
	}
	switch s[0] {
	case 's':
		return time.Second, 2, 1
	case 'm':
		return time.Minute, 3, 1
	case 'h':
		return time.Hour, 4, 1
	case 'd':
		return day, 5, 1
	case 'w':
		return 7 * day, 6, 1
	case 'M':
		return 30 * day, 7, 1
	case 'y':
		return 365 * day, 8, 1
	}
	return 0, 0, 0
}

// maxDuration caps parsed times. It is effectively infinite.
const maxDuration = 100 * 365 * day

// parseTime parses a time: numbers with units in descending order, optionally separated by spaces. A final number
// without a unit is in seconds. If seconds is set, the resolution is one second and ms is rejected.
func parseTime(s string, seconds bool) (time.Duration, bool) {
	var total time.Duration
	last := 9
	for first := true; first || s != ""; first = false {
		digits := len(s) - len(strings.TrimLeft(s, "0123456789"))
		n, ok := parseNumber(s[:digits])
		if !ok {
			return 0, false
		}
		s = s[digits:]
		unit := time.Second
		rank := 2
		length := 0
		if s != "" {
			unit, rank, length = parseTimeUnit(s)
		}
		if rank == 0 || rank >= last || (seconds && rank == 1) {
			return 0, false
		}
		last = rank
		if n > math.MaxInt64/int(max(unit, time.Second)/time.Millisecond) { // reject a time that overflows int64 as milliseconds, as nginx does
			return 0, false
		}
		total = min(total+min(time.Duration(n), maxDuration/unit)*unit, maxDuration)
		s = strings.TrimLeft(s[length:], " ")
	}
	return total, true
}

// hostPort is an address as written in server, proxy_pass and resolver.
type hostPort struct {
	host     string // without port; an IPv6 address keeps its brackets
	port     uint16
	portSet  bool
	unixPath string
	uri      string // the URI after the address, starting at "/" or "?"
}

// parseHostPort parses "host", "host:port", "[v6]:port" or "unix:path". If uri is set, a URI may follow, separated from
// a unix path by a colon. The second result is nginx's error message, or "" on success.
func parseHostPort(s string, port uint16, uri bool) (hostPort, string) {
	if path, ok := cutPrefixFold(s, "unix:"); ok {
		return parseUnixAddress(path, uri)
	}
	hp := hostPort{port: port}
	if i := strings.IndexAny(s, "/?"); i >= 0 {
		if !uri {
			return hp, "invalid host"
		}
		hp.uri = s[i:]
		s = s[:i]
	}
	rest := ""
	if strings.HasPrefix(s, "[") {
		i := strings.IndexByte(s, ']')
		if i < 0 {
			return hp, "invalid host"
		}
		hp.host = s[:i+1]
		rest = s[i+1:]
		if rest != "" && rest[0] != ':' {
			return hp, "invalid host"
		}
	} else {
		i := strings.IndexByte(s, ':')
		if i < 0 {
			i = len(s)
		}
		hp.host = s[:i]
		rest = s[i:]
	}
	if rest != "" {
		n, ok := parseNumber(rest[1:])
		if !ok || n < 1 || n > math.MaxUint16 {
			return hp, "invalid port"
		}
		hp.port = uint16(n)
		hp.portSet = true
	}
	if hp.host == "" || hp.host == "[]" {
		return hp, "no host"
	}
	return hp, ""
}

func parseUnixAddress(path string, uri bool) (hostPort, string) {
	var hp hostPort
	if uri {
		path, hp.uri, _ = strings.Cut(path, ":")
	}
	if path == "" {
		return hp, "no path in the unix domain socket"
	}
	if len(path) >= 108 { // size of sun_path, including the terminating NUL
		return hp, "too long path in the unix domain socket"
	}
	hp.unixPath = path
	return hp, ""
}

// String returns "host:port" or "unix:path".
func (hp hostPort) String() string {
	if hp.unixPath != "" {
		return "unix:" + hp.unixPath
	}
	return hp.host + ":" + strconv.Itoa(int(hp.port))
}

// ParseAddress parses an address produced by variables: "host", "host:port", "[v6]:port" or "unix:path", which has no
// port.
func ParseAddress(s string) (host string, port uint16, err error) {
	hp, errMsg := parseHostPort(s, 0, false)
	switch {
	case errMsg != "":
		return "", 0, errors.New(errMsg + ` in upstream "` + s + `"`)
	case hp.unixPath != "":
		return "unix:" + hp.unixPath, 0, nil
	}
	return hp.host, hp.port, nil
}

// ParseSize parses a byte count with an optional k, m or g suffix, for values that are known only per request. ok is
// false if s is invalid.
func ParseSize(s string) (n int64, ok bool) { return parseOffset(s) }

// parseFixedPoint parses a number with at most three integer digits and the given number of decimals, and returns it
// scaled by 10^decimals.
func parseFixedPoint(s string, decimals int) (int, bool) {
	whole, fraction, _ := strings.Cut(s, ".")
	if len(fraction) > decimals || len(whole) > 3 {
		return 0, false
	}
	return parseNumber(whole + (fraction + "000")[:decimals])
}

// cutPrefixFold is a case-insensitive strings.CutPrefix.
func cutPrefixFold(s, prefix string) (rest string, ok bool) {
	if len(s) < len(prefix) || !ascii.EqualFold(s[:len(prefix)], prefix) {
		return s, false
	}
	return s[len(prefix):], true
}
