package configtest

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/weir-lb/weir/config"
	"github.com/weir-lb/weir/internal/configblocks"
)

// readLines calls visit with each line of a log, which may be gzipped. A line above maxLineSize is cut.
func readLines(log io.Reader, visit func(line []byte) error) error {
	r := bufio.NewReader(log)
	if magic, _ := r.Peek(2); string(magic) == "\x1f\x8b" {
		unzipped, err := gzip.NewReader(r)
		if err != nil {
			return err
		}
		r = bufio.NewReader(unzipped)
	}
	r = bufio.NewReaderSize(transform.NewReader(r, unicode.BOMOverride(transform.Nop)), maxLineSize)
	for isLineStart := true; ; {
		line, err := r.ReadSlice('\n')
		if isLineStart {
			if err := visit(bytes.TrimRight(line, "\r\n")); err != nil {
				return err
			}
		}
		isLineStart = !errors.Is(err, bufio.ErrBufferFull)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && isLineStart {
			return err
		}
	}
}

// logReader parses the lines of one log.
type logReader struct {
	formats    []*logFormat // the likeliest first
	incomplete []*logFormat // those without the request or the status
	problem    string       // why a line in a known format was unreadable
}

// newLogReader orders the formats of a configuration, since a line may fit several: first those of an access_log with the file's name,
// then those of any access_log, and among equals the most specific.
func newLogReader(cfg *config.Config, file string) *logReader {
	rank := map[string]int{}
	for _, s := range configblocks.AllSettings(cfg) {
		for _, log := range s.AccessLogs {
			switch {
			case strings.HasPrefix(filepath.Base(file), filepath.Base(log.Path.Value)):
				rank[log.Format] = 2
			case log.Pos.Line != 0:
				rank[log.Format] = max(rank[log.Format], 1)
			}
		}
	}
	r := &logReader{}
	for _, conf := range cfg.HTTP.LogFormats {
		if f := compileLogFormat(conf); f.lacks() == "" {
			r.formats = append(r.formats, f)
		} else {
			r.incomplete = append(r.incomplete, f)
		}
	}
	for _, list := range [][]*logFormat{r.formats, r.incomplete} {
		slices.SortStableFunc(list, func(a, b *logFormat) int {
			return cmp.Or(rank[b.name]-rank[a.name], b.literalSize()-a.literalSize())
		})
	}
	return r
}

// parse returns the entry of a line, and the name of its log_format. That is empty if the configuration does not define it.
func (r *logReader) parse(line []byte) (e logEntry, format string, ok bool) {
	text := string(line)
	for _, f := range r.formats {
		if fields, ok := f.match(text); ok {
			return fields.entry(), f.name, true
		}
	}
	e, lacks, ok := parseLogLine(bytes.TrimSpace(line))
	if ok || r.problem != "" {
		return e, "", ok
	}
	if lacks != "" {
		r.problem = "its JSON objects lack " + lacks
	}
	for _, f := range r.incomplete {
		if _, ok := f.match(text); ok && f.literalSize() > 0 {
			r.problem = fmt.Sprintf("its log_format %q lacks %s", f.name, f.lacks())
			break
		}
	}
	return e, "", false
}

// parseLogLine parses a line without its log_format: a JSON object whose members are named after variables, or a relative of combined.
// lacks names the variables without which an object is useless.
func parseLogLine(line []byte) (e logEntry, lacks string, ok bool) {
	var fields logFields
	if bytes.HasPrefix(line, []byte("{")) {
		fields, ok = parseJSON(line)
	} else {
		fields, ok = parseCombined(string(line))
	}
	if !ok {
		return e, "", false
	}
	lacks = fields.lacks()
	return fields.entry(), lacks, lacks == "" && isStatus(fields["status"])
}

func parseJSON(line []byte) (fields logFields, ok bool) {
	if !json.Valid(line) {
		return nil, false
	}
	fields = make(logFields, len(usedVariables)/2)
	var hasRequestID, hasRequestLength bool
	for name, value := range scalarMembers(string(line)) {
		hasRequestID = hasRequestID || name == "request_id"
		hasRequestLength = hasRequestLength || name == "request_length"
		if usedVariables[name] {
			fields[name] = decodeLogValue(value)
		}
	}
	isWeirJSON := hasRequestID && hasRequestLength && bytes.HasPrefix(line, []byte(`{"time":"`))
	for _, name := range []string{"host", "request_method", "request_uri", "http_referer", "http_user_agent", "upstream_addr"} {
		if isWeirJSON && !fields.has(name) { // it omits what has no value
			fields[name] = ""
		}
	}
	return fields, true
}

// scalarMembers yields the strings, still escaped, and the numbers of a valid JSON object. json.Unmarshal would double the time of a replay.
func scalarMembers(object string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		depth := 0
		name := ""
		isValue := false
		for i := 0; i < len(object); i++ {
			value := ""
			switch c := object[i]; {
			case c == '{' || c == '[':
				depth++
				continue
			case c == '}' || c == ']':
				depth--
				continue
			case c == ':' || c == ',':
				isValue = c == ':'
				continue
			case c == '"':
				value = object[i+1:][:indexQuote(object[i+1:])]
				i += len(value) + 1
			case '0' <= c && c <= '9':
				value = object[i:][:strings.IndexAny(object[i:], ",]} \t\r\n")]
				i += len(value) - 1
			default:
				continue
			}
			if !isValue {
				name = value
			} else if depth == 1 && !yield(name, value) {
				return
			}
		}
	}
}

// parseCombined parses `ADDRESS - USER [TIME] "REQUEST" STATUS BYTES "REFERER" "USER AGENT"`. The last two fields may be missing, and
// more may follow.
func parseCombined(line string) (fields logFields, ok bool) {
	client, ok := parseClient(line)
	_, rest, hasRequest := strings.Cut(line, `] "`)
	if !ok || !hasRequest {
		return nil, false
	}
	fields = logFields{"remote_addr": client}
	fields["request"], rest = cutQuoted(rest)
	fields["status"], rest = cutWord(strings.TrimSpace(rest))
	_, rest, hasHeaders := strings.Cut(rest, `"`)
	referer, rest := cutQuoted(rest)
	_, rest, _ = strings.Cut(rest, `"`)
	agent, rest := cutQuoted(rest)
	isShifted := referer != "" && !strings.Contains(referer, "/") && strings.Contains(rest, `"`) // as by "$host"
	if hasHeaders && !isShifted {
		fields["http_referer"] = referer
		fields["http_user_agent"] = agent
	}
	return fields, true
}

// parseClient returns the first field of a line. Behind a proxy, that is often X-Forwarded-For, of which only the last address is certain.
func parseClient(line string) (client string, ok bool) {
	client, rest := cutWord(line)
	for strings.HasSuffix(client, ",") {
		client, rest = cutWord(rest)
	}
	client = client[strings.LastIndex(client, ",")+1:]
	_, err := netip.ParseAddr(client)
	return client, err == nil || client == "unix:" || client == "-"
}

// cutQuoted returns the value before a closing quote, and what follows.
func cutQuoted(text string) (value, rest string) {
	end := indexQuote(text)
	return decodeLogValue(text[:end]), text[min(end+1, len(text)):]
}
