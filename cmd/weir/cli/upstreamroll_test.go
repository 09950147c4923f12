package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestSplitCommand(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"  ./deploy\t{host}  v1 ":   `["./deploy" "{host}" "v1"] <nil>`,
		`ssh {host} 'a "b" && c'`:   `["ssh" "{host}" "a \"b\" && c"] <nil>`,
		`a"b c"d '' $HOME \ "it's"`: `["ab cd" "" "$HOME" "\\" "it's"] <nil>`,
		`a 'b`:                      `[] a quote is not closed`,
		" ":                         `[] it is empty`,
	} {
		words, err := splitCommand(text)
		if got := fmt.Sprintf("%q %v", words, err); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func FuzzSplitCommand(f *testing.F) {
	f.Add(`ssh {host} 'a "b"' "it's"`)
	f.Fuzz(func(t *testing.T, text string) {
		words, err := splitCommand(text)
		if err != nil || !utf8.ValidString(text) {
			return
		}
		quoted := ""
		for _, word := range words {
			quoted += " '" + strings.ReplaceAll(word, "'", `'"'"'`) + "'"
		}
		if again, err := splitCommand(quoted); err != nil || !slices.Equal(again, words) {
			t.Errorf("%q has become %q, %v", words, again, err)
		}
	})
}

func TestExpandPlaceholders(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]string{
		"10.0.0.7:8080":       "10.0.0.7:8080|10.0.0.7|8080|{other}",
		"[::1]:80":            "[::1]:80|::1|80|{other}",
		"unix:/run/{port} $a": "unix:/run/{port} $a|/run/{port} $a||{other}",
	} {
		if got := expandPlaceholders("{address}|{host}|{port}|{other}", address); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestPlainAddress(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"10.0.0.7:80", "[::ffff:1.2.3.4]:80", "[fe80::1%eth0.100]:80", "[fe80::1%2]:80", "unix:/run/app@1.sock"} {
		if !plainAddress.MatchString(address) {
			t.Errorf("%q is refused", address)
		}
	}
	for _, address := range []string{"[::1%a b]:9", "[::1%../a]:9", "[::1%a%h]:9", "[::1%a]:9\n", "-a:9", "a@b:9", "unix:-oA", "unix:/a'b"} {
		if plainAddress.MatchString(address) {
			t.Errorf("%q is accepted", address)
		}
	}
}
