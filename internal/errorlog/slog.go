package errorlog

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
)

// Levels that log/slog does not define.
const (
	SlogNotice = slog.LevelInfo + 2
	SlogCrit   = slog.LevelError + 4
)

// NewSlogHandler returns a slog.Handler that writes to l. Attributes follow the message as "key=value". The record's time
// is ignored in favor of the Logger's.
func NewSlogHandler(l *Logger) slog.Handler { return &slogHandler{log: l} }

type slogHandler struct {
	log            *Logger
	groupPrefix    string // attribute name prefix from WithGroup
	formattedAttrs string // preformatted attributes from WithAttrs
}

// levelOf converts a slog level, rounding down to the less severe Level.
func levelOf(l slog.Level) Level {
	switch {
	case l < slog.LevelInfo:
		return Debug
	case l < SlogNotice:
		return Info
	case l < slog.LevelWarn:
		return Notice
	case l < slog.LevelError:
		return Warn
	case l < SlogCrit:
		return Error
	}
	return Crit
}

func (h *slogHandler) Enabled(_ context.Context, l slog.Level) bool {
	return h.log.Enabled(levelOf(l))
}

func (h *slogHandler) Handle(_ context.Context, r slog.Record) error {
	var b strings.Builder
	b.WriteString(r.Message)
	b.WriteString(h.formattedAttrs)
	r.Attrs(func(a slog.Attr) bool {
		writeAttr(&b, h.groupPrefix, a)
		return true
	})
	h.log.Log(levelOf(r.Level), 0, b.String())
	return nil
}

func (h *slogHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	var b strings.Builder
	b.WriteString(h.formattedAttrs)
	for _, a := range attrs {
		writeAttr(&b, h.groupPrefix, a)
	}
	return &slogHandler{log: h.log, groupPrefix: h.groupPrefix, formattedAttrs: b.String()}
}

func (h *slogHandler) WithGroup(name string) slog.Handler {
	if name == "" {
		return h
	}
	return &slogHandler{log: h.log, groupPrefix: h.groupPrefix + name + ".", formattedAttrs: h.formattedAttrs}
}

func writeAttr(b *strings.Builder, prefix string, a slog.Attr) {
	if a.Equal(slog.Attr{}) {
		return
	}
	v := a.Value.Resolve()
	if v.Kind() == slog.KindGroup {
		if a.Key != "" {
			prefix += a.Key + "."
		}
		for _, inner := range v.Group() {
			writeAttr(b, prefix, inner)
		}
		return
	}
	text := v.String()
	if strings.ContainsAny(text, " \t\r\n\"=") || text == "" {
		text = strconv.Quote(text)
	}
	b.WriteString(" " + prefix + a.Key + "=" + text)
}
