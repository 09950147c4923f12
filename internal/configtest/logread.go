package configtest

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"net/netip"
	"strconv"
	"strings"
)

// logEntry is a line of an access log. The JSON names are those of the format weir_json.
type logEntry struct {
	Client    string      `json:"remote_addr"`
	Scheme    string      `json:"scheme"`
	Host      string      `json:"host"`
	Method    string      `json:"request_method"`
	Target    string      `json:"request_uri"`
	Status    json.Number `json:"status"`
	Referer   string      `json:"http_referer"`
	UserAgent string      `json:"http_user_agent"`
}

// readLines calls visit with each line of a log, which may be gzipped. A line above maxLineSize is cut.
func readLines(log io.Reader, visit func(line []byte) error) error {
	r := bufio.NewReaderSize(log, maxLineSize)
	if magic, _ := r.Peek(2); string(magic) == "\x1f\x8b" {
		unzipped, err := gzip.NewReader(r)
		if err != nil {
			return err
		}
		r = bufio.NewReaderSize(unzipped, maxLineSize)
	}
	for isLineStart := true; ; {
		line, err := r.ReadSlice('\n')
		if isLineStart {
			if err := visit(bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff")))); err != nil {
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

// parseLogLine parses the formats combined and weir_json.
func parseLogLine(line []byte) (e logEntry, status int, ok bool) {
	if bytes.HasPrefix(line, []byte("{")) {
		ok = json.Unmarshal(line, &e) == nil
	} else {
		e, ok = parseCombined(string(line))
	}
	status, err := strconv.Atoi(string(e.Status))
	return e, status, ok && err == nil && status <= 999
}

// parseCombined parses `ADDRESS - USER [TIME] "REQUEST" STATUS BYTES "REFERER" "USER AGENT"`. The last two fields may be missing, and
// more may follow.
func parseCombined(line string) (e logEntry, ok bool) {
	e.Client, ok = parseClient(line)
	if !ok {
		return e, false
	}
	_, rest, ok := strings.Cut(line, `] "`)
	requestLine, rest := cutQuoted(rest)
	if words := strings.Split(requestLine, " "); len(words) == 3 {
		e.Method = words[0]
		e.Target = words[1]
	}
	status, rest := cutWord(strings.TrimSpace(rest))
	e.Status = json.Number(status)
	for _, field := range []*string{&e.Referer, &e.UserAgent} {
		_, rest, _ = strings.Cut(rest, `"`)
		*field, rest = cutQuoted(rest)
	}
	return e, ok && len(status) == 3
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

// cutQuoted returns the text before a closing quote, with nginx's \xHH decoded, and what follows. "-" stands for no value.
func cutQuoted(text string) (value, rest string) {
	value, rest, _ = strings.Cut(text, `"`)
	if value == "-" {
		return "", rest
	}
	if strings.Contains(value, `\`) {
		if decoded, err := strconv.Unquote(`"` + value + `"`); err == nil {
			value = decoded
		}
	}
	return value, rest
}

// isWellFormed reports whether the entry has a request that a test can express.
func (e *logEntry) isWellFormed() bool {
	isInvalid := func(c rune) bool { return c <= ' ' || c == 0x7f }
	hasValidHost := !strings.ContainsFunc(e.Host, isInvalid) && !strings.ContainsAny(e.Host, "/?#@")
	hasValidTarget := strings.HasPrefix(e.Target, "/") && !strings.ContainsFunc(e.Target, isInvalid)
	return isMethod(e.Method) && hasValidHost && hasValidTarget
}
