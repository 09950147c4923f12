package config

import (
	"fmt"
	"testing"
)

// BenchmarkServerLines writes and reads a state file with 1000 servers. The file is rewritten on every change.
func BenchmarkServerLines(b *testing.B) {
	var lines []ServerLine
	for i := range 1000 {
		s := ServerLine{Address: fmt.Sprintf("10.0.%d.%d:80", i>>8, i&255), ServerParams: DefaultServerParams()}
		s.Weight = 2
		s.MaxConns = i
		s.Backup = i%2 > 0
		lines = append(lines, s)
	}
	var text []byte
	b.Run("write", func(b *testing.B) {
		for b.Loop() {
			text = text[:0]
			for i := range lines {
				text = AppendServerLine(text, &lines[i])
			}
		}
	})
	b.Run("read", func(b *testing.B) {
		o := testOptions(map[string]string{testMain: "http { upstream u { zone u 64k; state u.state; } }", "/etc/weir/u.state": string(text)})
		for b.Loop() {
			if _, err := Load(o); err != nil {
				b.Fatal(err)
			}
		}
	})
}
