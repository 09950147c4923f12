package errorlog

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"sync"
	"time"
)

// JSONTimeLayout is the layout of timestamps in JSON logs: ISO 8601 with milliseconds.
const JSONTimeLayout = "2006-01-02T15:04:05.000-07:00"

// errnoPattern matches a system error as messages quote it: "(111: Connection refused)".
var errnoPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`\(([1-9]\d{0,2}): ([A-Z][^()]*)\)`) })

// appendJSONLine formats an error log line as JSON, with the same keys as NGINX Plus. If it would exceed maxLineLen,
// the longest values are cut, so that a long URL cannot displace the other fields.
func (l *Logger) appendJSONLine(dst []byte, level Level, conn uint64, message string, fields []ContextField) []byte {
	dst = fmt.Appendf(dst, `{"level":"%s","timestamp":"%s","pid":%d,"tid":%[3]d`, level, time.Now().Format(JSONTimeLayout), l.pid)
	if conn != 0 {
		dst = fmt.Appendf(dst, `,"cnum":%d`, conn)
	}
	members := []ContextField{{Name: "msg", Value: []byte(message)}}
	if m := errnoPattern().FindStringSubmatch(message); m != nil {
		dst = fmt.Appendf(dst, `,"errno":%s`, m[1])
		members = append(members, ContextField{Name: "errtext", Value: []byte(m[2])})
	}
	members = append(members, fields...)

	const minTruncatedValueLen = 64 // JSON values are not cut below this length; whole fields are dropped instead
	start := len(dst)
	limit := maxLineLen
	end := "}\n"
	for {
		dst = dst[:start]
		for _, f := range members {
			dst = append(dst, `,"`+f.Name+`":`...)
			dst = appendJSONString(dst, appendPrintable(nil, string(f.Value[:min(len(f.Value), limit)])))
		}
		if len(dst)+len(end) <= maxLineLen {
			return append(dst, end...)
		}
		end = `,"truncated":1}` + "\n"
		if limit > minTruncatedValueLen {
			limit = limit * 3 / 4
		} else {
			members = members[:len(members)-1]
		}
	}
}

func appendJSONString(dst, text []byte) []byte {
	buf := bytes.NewBuffer(dst)
	encoder := json.NewEncoder(buf)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(string(text)) // that cannot fail for a string and a buffer
	return bytes.TrimSuffix(buf.Bytes(), []byte("\n"))
}
